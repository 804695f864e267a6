package strong

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// A leader that can't write a change of the members steps down. Raft goes by the change there all
// the same, until it hears of a later configuration.
func TestAChangeThatWasNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		if err := old.now().Demote(other.name); err == nil {
			t.Fatal("a leader that can't write has changed the members")
		}
		for c.Leader() == "" || c.Leader() == old.name {
			<-time.After(10 * time.Millisecond)
		}
		old.disk.Set(simdisk.Faults{})
		<-time.After(10 * time.Second)
		want := fmt.Sprint(c.member(c.Leader()).now().Servers())
		for _, m := range c.members {
			if got := fmt.Sprint(m.now().Servers()); got != want {
				t.Errorf("%s goes by %s, the leader by %s", m.name, got, want)
			}
		}
	})
}
