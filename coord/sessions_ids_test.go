package coord_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

const sessionIDLimit = 1 << 27

// idCluster is a cluster of three members whose session IDs a test can use up.
type idCluster struct {
	*coordtest.Cluster

	t *testing.T
}

func newIDCluster(t *testing.T) idCluster { return idCluster{seeded.NewCluster(t, 3), t} }

// indexOf returns the index of the member that serves a.
func (c idCluster) indexOf(a *agent.Agent) int {
	c.t.Helper()
	for i := range 3 {
		if c.Node(i).Name() == a.Member() {
			return i
		}
	}
	c.t.Fatalf("the agent's member is %q, want one of the cluster", a.Member())
	return 0
}

func (c idCluster) useIDs(member int, issued uint32) {
	synctest.Wait()
	coord.SetIssuedSessionIDs(c.Node(member), issued)
}

// addRelayedAgent returns an agent that can reach the members only through a new relay.
func (c idCluster) addRelayedAgent() *agent.Agent {
	const relay = "10.0.0.4:7400" // the fourth node
	c.AddAgent(func(cfg *agent.Config) { cfg.Listen = relay })
	index := c.AddAgent(func(cfg *agent.Config) { cfg.Members = []string{relay} })
	for member := range 3 {
		c.Cut(index, member)
	}
	return c.Agent(index)
}

func TestAgentMovesToMemberWithSessionIDs(t *testing.T) {
	t.Parallel()
	for _, topology := range []string{"direct", "relayed"} {
		t.Run(topology, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newIDCluster(t)
				var a *agent.Agent
				if topology == "relayed" {
					a = c.addRelayedAgent()
				} else {
					a = c.Agent(c.AddAgent())
				}
				held, err := lock.New(a, "/locks/job").Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				first := c.indexOf(a)
				c.useIDs(first, sessionIDLimit)
				c.useIDs((first+1)%3, sessionIDLimit)

				if _, err := a.NewSession(t.Context(), 10*time.Second); err != nil {
					t.Fatalf("NewSession = %v, want a session at the third member", err)
				}
				time.Sleep(30 * time.Second)
				if got, want := c.indexOf(a), (first+2)%3; got != want {
					t.Errorf("the agent uses member %d, want %d", got, want)
				}
				if err := context.Cause(held.Context()); err != nil {
					t.Errorf("the lock was lost: %v", err)
				}
			})
		})
	}
}

func TestAgentStaysUntilMemberWithSessionIDsHasQuorum(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newIDCluster(t)
		a := c.Agent(c.AddAgent())
		first := c.indexOf(a)
		second, third := (first+1)%3, (first+2)%3
		c.Cut(third, first)
		c.Cut(third, second)
		time.Sleep(20 * time.Second)
		held, err := lock.New(a, "/locks/job").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.useIDs(first, sessionIDLimit)
		c.useIDs(second, sessionIDLimit)

		_, err = a.NewSession(t.Context(), 10*time.Second)
		if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), "session IDs") {
			t.Errorf("NewSession = %v, want %v because of the session IDs", err, tiers.ErrUnavailable)
		}
		for range 20 {
			time.Sleep(time.Second)
			if got := c.indexOf(a); got != first {
				t.Fatalf("the agent moved to member %d, want it to stay at %d", got, first)
			}
		}
		if err := c.Node(first).ReadyErr(); err != nil {
			t.Errorf("ReadyErr without session IDs = %v, want nil", err)
		}

		c.Heal()
		time.Sleep(40 * time.Second)
		if got := c.indexOf(a); got != third {
			t.Errorf("after the partition, the agent uses member %d, want %d", got, third)
		}
		if err := context.Cause(held.Context()); err != nil {
			t.Errorf("the lock was lost: %v", err)
		}
	})
}

func TestMemberReportsShortageOfSessionIDs(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := idCluster{seeded.NewCluster(t, 1), t}
		for _, step := range []struct {
			issued uint32 // after the step's session
			want   string
		}{
			{sessionIDLimit/4*3 - 1, ""},
			{sessionIDLimit / 4 * 3, "75% of its 134217728 session IDs"},
			{sessionIDLimit, "run out of session IDs"},
		} {
			c.useIDs(0, step.issued-1)
			if _, err := c.Node(0).NewSession(t.Context(), 10*time.Second); err != nil {
				t.Fatalf("NewSession for ID %d: %v", step.issued, err)
			}
			got := strings.Join(c.Node(0).Status().Notices, "\n")
			if !strings.Contains(got, step.want) || step.want == "" && got != "" {
				t.Errorf("notices after %d IDs = %q, want %q", step.issued, got, step.want)
			}
		}

		if _, err := c.Node(0).NewSession(t.Context(), 10*time.Second); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("NewSession beyond the limit = %v, want %v", err, tiers.ErrUnavailable)
		}
	})
}
