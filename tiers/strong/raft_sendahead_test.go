package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// A write waits for one fsync, because the leader and its followers write concurrently.
func TestLeaderAndFollowersWriteLogConcurrently(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		const slow = 20 * time.Millisecond
		leader := c.awaitLeader(t)
		leader.write(t, "/before")
		for _, m := range c.members {
			m.disk.Set(simdisk.Faults{Slow: slow})
		}
		for i := range 20 {
			if took := leader.write(t, fmt.Sprintf("/n%d", i)); took < slow || took > slow*3/2 {
				t.Errorf("write took %v, want 1 to 1.5 times the disk latency of %v", took, slow)
			}
		}
	})
}
