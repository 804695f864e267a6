package sessions_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// The first ephemeral create of a resumed session submits two log entries: one claims the session
// for this member, and one opens it. If an outage drops the second, heartbeats and Close must still
// reach the replicated tree.
func TestSessionStaysRegisteredIfOnlyFirstRegistrationCommits(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(10 * time.Second)
		l, _ = m.mustAttach(l)
		commitClaim, opens := m.strong.hold(), 0
		m.strong.beforeOpen = func(tiers.SessionID) {
			if opens++; opens == 2 {
				commitClaim()
				m.strong.setDown(tiers.ErrUnavailable)
			}
		}
		_, err := m.create(l.ID, "/locks/1").Wait(t.Context())
		wantErr(t, err, tiers.ErrUnavailable)
		m.strong.setDown(nil)
		if _, live := c.hostOf(l.ID); !live {
			t.Fatal("the claim did not register the session")
		}

		before := m.strong.touches(l.ID)
		m.Touch(l.ID)
		if got := m.strong.touches(l.ID) - before; got != 1 {
			t.Errorf("Touch forwarded %d heartbeats to the replicated tree, want 1", got)
		}
		if _, err := m.Close(t.Context(), l).Wait(t.Context()); err != nil {
			t.Fatalf("Close: %v", err)
		}
		if _, live := c.hostOf(l.ID); live {
			t.Error("the session is live in the replicated tree after Close, want it ended")
		}
	})
}
