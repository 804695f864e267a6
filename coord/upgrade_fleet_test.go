//go:build integration || long

package coord

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers/strong"
)

func TestFeatureLevelWaitsForInstancesWithoutVote(t *testing.T) {
	t.Parallel()
	previous := previousRelease()
	withFleet(t, 8, 0, func(t *testing.T, s *testFleet) {
		const outdated = 3 // its name sorts last, so it is not one of the first voters
		d, order := newDeployment(s, 4, func(i int, c *Config) {
			c.AutoUpgrade = true
			if i == outdated {
				c.releaseOverride = previous
			}
		})
		leader := d.node(order[0])
		<-time.After(3 * membership.UpgradeInterval)
		u := leader.Outlook()
		if u.Level != int(previous.Newest) || !strings.Contains(fmt.Sprint(u.Waits), d.node(outdated).Name()) {
			t.Fatalf("Outlook() = %+v, want level %d and a wait for instance %d", u, previous.Newest, outdated)
		}
		d.stop(outdated)
		until(t, "the level rises", func() bool { return leader.Outlook().Level == int(strong.NewestLevel) })
	})
}
