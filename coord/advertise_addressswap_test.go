package coord

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// Gossip probes carry only a member name, so a member of another cluster that has the same name and
// key acknowledges them.
func TestTwoClustersRecoverAfterTheirMembersSwapAddresses(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		start := func(keyFile string) *podCluster {
			c := newPodCluster(w, 3, "key")
			if keyFile != "" {
				c.base.KeyFile = keyFile
			}
			for i, name := range c.names { // the DNS names of the two clusters collide
				c.base.Join[i] = c.Host(name) + ":7400"
			}
			c.awaitRecovery()
			return c
		}
		a := start("")
		b := start(a.base.KeyFile)
		for range 4 {
			<-time.After(5 * time.Second)
			a.kill("m2")
			b.kill("m2")
			a.hosts["m2"], b.hosts["m2"] = b.Host("m2"), a.Host("m2")
			a.start("m2")
			b.start("m2")
			a.awaitRecovery()
			b.awaitRecovery()
		}
	})
}
