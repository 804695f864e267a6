package coord

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// An agent fails over across a partition, to a member that does not have its session or znodes. The
// agent cannot tell whether a quorum exists elsewhere, so the session continues.
func TestAgentSessionContinuesAfterFailoverToMemberThatLacksIt(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 3, nil)
		defer c.close()
		c.net.SetDelay(0, 2*time.Millisecond)
		const host = "10.9.0.1"
		a, err := agent.Open(t.Context(), agent.Config{
			Members: []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"},
			Network: c.net.Host(host), SessionTimeout: 5 * time.Second, Logger: testLogger("agent"),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		if _, err := tiers.Do(t.Context(), a.Tier(), tiers.Txn{
			Ops: []tiers.Op{create("/services/web", tiers.Persistent)},
		}); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second) // let gossip reach all members
		isolated, others := c.members[0].host, []string{c.members[1].host, c.members[2].host}
		both := func(change func(from, to string), one string) {
			for _, x := range others {
				change(one, x)
				change(x, one)
			}
		}
		both(c.net.Cut, isolated)
		until(t, "the agent is connected to the majority", func() bool {
			return a.Member() != "" && a.Member() != c.members[0].name
		})
		<-time.After(5 * time.Second)
		register := func() (id tiers.SessionID, ended <-chan struct{}) {
			s, err := a.Session(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if _, err := tiers.Do(t.Context(), a.Tier(), tiers.Txn{
				Session: s.ID(), Ops: []tiers.Op{create("/services/web/1", tiers.Ephemeral)},
			}); err != nil {
				t.Fatal(err)
			}
			return s.ID(), s.Context().Done()
		}
		first, ended := register()
		// Advance the agent's zxid beyond that of the isolated member.
		if _, err := tiers.Do(t.Context(), a.Tier(), tiers.Txn{
			Ops: []tiers.Op{create("/later", tiers.Persistent)},
		}); err != nil {
			t.Fatal(err)
		}
		both(c.net.Cut, host)
		crossed := time.Now()
		until(t, "the agent is connected to the isolated member", func() bool {
			return a.Member() == c.members[0].name
		})
		if took := time.Since(crossed); took > 8*time.Second {
			t.Errorf("failover took %v, want at most 8s", took)
		}
		select {
		case <-ended:
			t.Error("the session has ended, want it to continue")
		case <-time.After(10 * time.Second):
		}
		register()
		if v, err := c.members[0].current().Tier().Read(t.Context(),
			tiers.Query{Path: "/services/web/1"}); err != nil || v.Stat.EphemeralOwner != first {
			t.Errorf("owner of the registration = %v, %v, want %v",
				v.Stat.EphemeralOwner, err, first)
		}
		both(c.net.Mend, host)
		both(c.net.Mend, isolated)
	})
}
