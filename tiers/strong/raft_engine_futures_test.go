package strong

import (
	"reflect"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// Raft abandons some futures when it shuts down. Each would leak a goroutine unless it is bound to
// the shutdown channel.
func TestFuturesAreBoundToRaftShutdown(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		tier := c.members[0].tier
		f := tier.raft.Apply(nil, time.Second)
		tier.bindToShutdown(f)
		if reflect.ValueOf(f).Elem().FieldByName("ShutdownCh").IsNil() {
			t.Error("the future's ShutdownCh is nil, want it set by bindToShutdown")
		}
		if err := f.Error(); err != nil {
			t.Errorf("Error() of a completed future = %v, want nil", err)
		}
	})
}
