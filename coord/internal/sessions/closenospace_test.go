package sessions_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A full disk rejects the registration that precedes the close of a resumed session. The close then
// succeeds without leaving a record in the replicated tree.
func TestSessionClosedWithFullDiskStaysClosed(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(10 * time.Second)
		l, _ = m.mustAttach(l)
		noSpace := fmt.Errorf("%w: %w", tiers.ErrUnavailable, tiers.ErrNoSpace)
		m.strong.beforeOpen = func(tiers.SessionID) { m.strong.setDown(noSpace) }
		m.strong.afterOpen = func(tiers.SessionID) { m.strong.setDown(nil) }
		if _, err := m.Close(t.Context(), l).Wait(t.Context()); err != nil {
			t.Fatalf("Close: %v", err)
		}
		m.crash()
		_, _, err := c.members[1].attach(l)
		wantErr(t, err, tiers.ErrSessionExpired)
	})
}
