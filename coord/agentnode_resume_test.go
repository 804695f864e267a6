package coord

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A client has seen a later zxid than an offline agent's disk cache. It can still read service
// registrations, but reads of configuration fail instead of returning an older value.
func TestOutdatedDiskCacheServesDiscoveryButNotConfig(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 1, nil)
		defer c.close()
		served := map[string]bool{"/services/a": true, "/config/a": false}
		dir := t.TempDir()
		a := c.openAgent("10.0.1.1", dir, c.addresses()...)
		read := func(path string, seen tiers.Zxid) error {
			q := tiers.Query{Path: path, Want: tiers.WantData, AtLeast: seen}
			_, err := a.Tier().Read(t.Context(), q)
			return err
		}
		for path := range served {
			putValue(t, c.members[0].current(), path, "0")
			failOnError(t, read(path, 0))
		}
		<-time.After(5 * time.Second)
		ahead := a.Zxid() + 100
		failOnError(t, a.Close())
		c.Kill("m1", 0)
		c.starts.Wait()

		a = c.openAgent("10.0.1.1", dir, c.addresses()...)
		for path, want := range served {
			failOnError(t, read(path, 0))
			if err := read(path, ahead); (err == nil) != want {
				t.Errorf("read %s: got error %v, want success: %v", path, err, want)
			}
		}
	})
}
