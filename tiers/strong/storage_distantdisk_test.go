package strong

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// The follower's disk becomes slow while a full window of requests is on its way. With one fsync
// for each, it would fall behind by half a minute.
func TestDistantFollowerWithSlowDiskKeepsUp(t *testing.T) {
	t.Parallel()
	const ms, fsync = time.Millisecond, 1200 * time.Millisecond
	trips := longtest.Pick([]time.Duration{200 * ms}, []time.Duration{10 * ms, 80 * ms, 200 * ms})
	for _, trip := range trips {
		t.Run(fmt.Sprint(trip), func(t *testing.T) {
			runWithSimDisks(t, 3, withoutSnapshots, func(t *testing.T, c *faultCluster) {
				leader := c.awaitLeader(t)
				leader.write(t, "/x")
				c.spreadOut(trip)
				slow := c.others(leader)[0]
				defer time.Sleep(4 * fsync) // lets the slow writes finish
				defer slow.disk.Set(simdisk.Faults{})
				var writes sync.WaitGroup
				defer writes.Wait()
				var staleness time.Duration
				for i := range 1200 {
					if i == 100 {
						slow.disk.Set(simdisk.Faults{Slow: fsync})
					}
					writes.Go(func() {
						begun, limit := time.Now(), trip*115/100+10*ms
						_, err := tiers.Do(t.Context(), leader.currentTier(),
							tiers.Txn{Ops: []tiers.Op{set("/x", "")}})
						if took := time.Since(begun); err != nil || took > limit {
							t.Errorf("write %d = %v after %v, want success within %v", i, err, took, limit)
						}
					})
					time.Sleep(10 * ms)
					staleness = max(staleness, slow.currentTier().lag.staleness())
				}
				t.Logf("highest staleness: %v", staleness)
				if limit := slow.currentTier().lag.limit; staleness > limit {
					t.Errorf("staleness of the slow follower = %v, want at most %v", staleness, limit)
				}
			})
		})
	}
}
