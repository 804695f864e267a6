package coordtest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
)

// A new leader commits its settings and the size of the version history concurrently. If one waits
// for the other on a mutex, fake time stops, and this test times out.
func TestMemoryLimitDoesNotStopFakeTime(t *testing.T) {
	limit := coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.MemoryLimit = 128 << 20 })
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := coordtest.NewCluster(t, 2, limit, coordtest.Seed(seed))
				time.Sleep(2 * time.Second)
				if c.Node(0).Memory().Budget == 0 {
					t.Error("Memory().Budget = 0, want the budget of the limit")
				}
			})
		})
	}
}
