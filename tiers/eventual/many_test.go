package eventual

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// Fifty members find each other, and all know a registration after a moment.
func TestManyMembers(t *testing.T) {
	longtest.Require(t)
	synctest.Test(t, func(t *testing.T) {
		const n = 50
		c := newCluster(t, n)
		<-time.After(10 * time.Second)
		for i, m := range c.members[:5] {
			begun := time.Now()
			path := fmt.Sprint("/services/", i)
			m.do(t, 0, create(path, tiers.Persistent))
			c.until("all have it", func() bool { return len(c.holders(path)) == n })
			if d := time.Since(begun); d > 50*time.Millisecond {
				t.Errorf("it took %v", d)
			}
		}
	})
}
