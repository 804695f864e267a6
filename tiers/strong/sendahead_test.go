package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// A write waits for one disk after the other only where it must.
func TestDisksWriteAtTheSameTime(t *testing.T) {
	onDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		const slow = 20 * time.Millisecond
		leader := c.leads(t)
		leader.write(t, "/before")
		for _, m := range c.members {
			m.disk.Set(simdisk.Faults{Slow: slow})
		}
		for i := range 20 {
			if took := leader.write(t, fmt.Sprintf("/n%d", i)); took < slow || took > slow*3/2 {
				t.Errorf("a write took %v; each disk takes %v", took, slow)
			}
		}
	})
}
