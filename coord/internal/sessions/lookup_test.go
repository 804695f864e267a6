package sessions_test

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestSessionExistsIfItsClientCouldResumeIt(t *testing.T) {
	runClusterOnce(t, 4, false, func(t *testing.T, c *cluster) {
		asker, other, host, crashed := c.members[0], c.members[1], c.members[2], c.members[3]
		open := func(m *member, timeout time.Duration) tiers.SessionID {
			l, _ := m.open(timeout)
			return l.ID
		}
		moved, _ := other.open(maxTimeout)
		host.mustAttach(moved)
		closed, _ := crashed.open(maxTimeout)
		crashed.Close(t.Context(), closed).Wait(t.Context())
		expiredGuest, _ := crashed.open(minTimeout)
		host.mustAttach(expiredGuest)
		host.Touch(expiredGuest.ID)
		foreign, _ := tiers.NewSessionID(9, 1, 1)
		down := []string{crashed.name}
		cases := []struct {
			name   string
			id     tiers.SessionID
			exists bool
			silent []string
		}{
			{"hosted here", open(asker, maxTimeout), true, nil},
			{"hosted elsewhere", open(other, maxTimeout), true, nil},
			{"moved", moved.ID, true, nil},
			{"host has crashed", open(crashed, maxTimeout), true, nil},
			{"closed", closed.ID, false, down},
			{"expired here", open(asker, minTimeout), false, down},
			{"expired at its home", open(other, minTimeout), false, down},
			{"expired at another member", expiredGuest.ID, false, down},
			{"from another cluster", foreign, false, nil},
		}
		crashed.crash()
		advance(minTimeout + 2*tick)
		for _, x := range cases {
			exists, silent := asker.peers.Exists(t.Context(), asker.Manager, x.id)
			if exists != x.exists || !slices.Equal(silent, x.silent) {
				t.Errorf("%s: Exists() = %t, %q; want %t, %q", x.name, exists, silent, x.exists, x.silent)
			}
		}
	})
}
