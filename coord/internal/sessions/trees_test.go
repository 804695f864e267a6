package sessions_test

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// An application's own tier receives session operations like the built-in tiers, but its failure
// does not prevent an attach.
func TestOptionalTreeTracksSessionsButCannotBlockAttach(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/own/1")
		a.mustCreate(l.ID, "/own/2")
		want := []string{"openSession /own/1", "create /own/1", "create /own/2"}
		if !slices.Equal(a.own.log, want) {
			t.Errorf("the tier received %q, want %q", a.own.log, want)
		}
		if timeout := a.own.sessions[l.ID]; timeout != 2*l.Timeout {
			t.Errorf("timeout in the tier = %v, want twice the session's so that the manager expires it first", timeout)
		}
		a.Touch(l.ID)
		if !slices.Contains(a.own.touched, l.ID) {
			t.Error("Touch did not reach the tier")
		}

		b.own.down = tiers.ErrUnavailable
		l, h := b.mustAttach(l)
		if _, err := b.create(l.ID, "/own/3").Wait(t.Context()); err == nil {
			t.Error("create in a tier that is down succeeded, want an error")
		}
		b.own.down = nil
		b.mustCreate(l.ID, "/own/3")
		h.expectDisconnect(t, nil)
		if _, err := b.Close(t.Context(), l).Wait(t.Context()); err != nil {
			t.Error(err)
		}
		if b.own.has(l.ID) {
			t.Error("the session is still open in the tier after Close")
		}
	})
}
