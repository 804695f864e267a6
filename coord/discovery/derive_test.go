package discovery_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

// Derive computes a value from a watcher's instances. It reuses the result until they change, and
// postpones a slow computation even then.
func TestDeriveCachesAndThrottlesRecomputation(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := c.watch(t)
		defer w.Close()
		builds := 0
		size := func() int {
			synctest.Wait()
			return discovery.Derive(w, "size", func(s *discovery.Set) int {
				builds++
				<-time.After(time.Second)
				return s.Len()
			})
		}
		wantSize := func(n, times int) {
			t.Helper()
			if got := size(); got != n || builds != times {
				t.Errorf("Derive() = %d after %d builds, want %d after %d", got, builds, n, times)
			}
		}
		c.create(0, "a:1", "", tiers.Persistent)
		wantSize(1, 1)
		wantSize(1, 1)
		c.create(0, "b:1", "", tiers.Persistent)
		wantSize(1, 1) // recomputation is throttled
		advance(20 * time.Second)
		wantSize(2, 2)
		other := discovery.Derive(w, "size", func(s *discovery.Set) string { return "mine" })
		if other != "mine" {
			t.Errorf(`Derive() with the same key and another type = %q, want "mine"`, other)
		}
	})
}
