package eventual

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

func TestWritesReachFiftyMembersQuickly(t *testing.T) {
	longtest.Require(t)
	faketime.Test(t, func(t *testing.T) {
		const n = 50
		c := newCluster(t, n)
		<-time.After(10 * time.Second)
		for i, m := range c.members[:5] {
			begun := time.Now()
			path := fmt.Sprint("/services/", i)
			m.do(t, 0, create(path, tiers.Persistent))
			c.until("the znode reaches all members", func() bool {
				return len(c.membersWith(path)) == n
			})
			if d := time.Since(begun); d > 50*time.Millisecond {
				t.Errorf("replication took %v, want at most 50ms", d)
			}
		}
	})
}
