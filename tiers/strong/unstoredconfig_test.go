package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// A leader that cannot store a membership change steps down. Raft on that member still uses the
// change until it receives a later configuration, so the next leader must recommit its own.
func TestUnstoredMembershipChangeIsOverwritten(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, nil)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		old := c.member(c.Leader())
		other := c.members[0]
		if other == old {
			other = c.members[1]
		}
		<-time.After(time.Second)
		old.disk.Set(simdisk.Faults{Stall: true})
		if err := old.currentTier().Demote(other.name); err == nil {
			t.Fatal("Demote on a leader with a stalled disk succeeded, want an error")
		}
		for c.Leader() == "" || c.Leader() == old.name {
			<-time.After(10 * time.Millisecond)
		}
		old.disk.Set(simdisk.Faults{})
		<-time.After(10 * time.Second)
		want := fmt.Sprint(c.member(c.Leader()).currentTier().Servers())
		for _, m := range c.members {
			if got := fmt.Sprint(m.currentTier().Servers()); got != want {
				t.Errorf("Servers() at %s = %s, want the leader's %s", m.name, got, want)
			}
		}
	})
}
