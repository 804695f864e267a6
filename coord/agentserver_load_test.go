package coord_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// agentAt adds an agent that is connected to member i.
func agentAt(c *coordtest.Cluster, i int) *agent.Agent {
	return c.Agent(c.AddAgent(func(cfg *agent.Config) {
		cfg.Members = []string{c.Node(i).Addr().String()}
	}))
}

func TestAgentLearnsOfARenewalWithItsMember(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		c.SetLatency(time.Millisecond, time.Millisecond)
		a := agentAt(c, 0)
		held, err := lock.New(a, "/locks/a").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer held.Release(t.Context())
		s, err := a.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		member := c.Node(0).Sessions().(tiers.SafeSessions)
		for range 3 {
			before := member.SafeUntil(s.ID())
			polltest.Until(t, "a renewal", time.Millisecond, time.Minute, func() bool {
				return member.SafeUntil(s.ID()).After(before)
			})
			time.Sleep(5 * time.Millisecond)
			if got := a.Sessions().SafeUntil(s.ID()); !got.After(before) {
				t.Errorf("the agent's lease ends at %v, want after %v", got, before)
			}
		}
	})
}

// A herd of agents would delay the election.
func TestStoppingLeaderKeepsItsAgentsUntilItHasASuccessor(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		leader := c.Leader()
		a := agentAt(c, leader)
		c.SetLatency(20*time.Millisecond, 20*time.Millisecond)
		name, closed := a.Member(), make(chan error)
		go func() { closed <- c.Node(leader).Close() }()
		polltest.Until(t, "the agent's disconnect", time.Millisecond, time.Minute, func() bool {
			return a.Member() != name
		})
		for _, i := range []int{(leader + 1) % 3, (leader + 2) % 3} {
			if got := c.Node(i).Status().Leader; got == "" || got == name {
				t.Errorf("the leader of member %d is %q, want the successor of %s", i, got, name)
			}
		}
		if err := <-closed; err != nil {
			t.Error(err)
		}
	})
}
