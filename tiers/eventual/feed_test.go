package eventual

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

// An instance is hidden while its member is unreachable and then reappears, without any new record.
// The feed reports both changes. A restarted member must not accept a feed position from its
// previous run.
func TestFeedReportsHiddenAndRestoredInstances(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		a.do(t, 0, create("/services/api", tiers.Persistent))
		c.until("the znode reaches m2", func() bool { return b.has(t, "/services/api") })
		b.do(t, 5, open(10*time.Second))
		b.do(t, 5, create("/services/api/1", tiers.Ephemeral))
		var x tiertest.Copy
		follow := func(wantExists bool) {
			t.Helper()
			f, err := a.tier.Feed(x.Query("/services", nil, false))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			err = x.Follow(t.Context(), f, func() bool {
				_, has := x.Znodes["/services/api/1"]
				return has == wantExists && has == a.has(t, "/services/api/1")
			})
			if err != nil {
				t.Fatal(err)
			}
			got, want := x.Znodes["/services/api"].Stat, a.stat(t, "/services/api")
			if got.NumChildren != want.NumChildren {
				t.Errorf("children of the parent in the feed = %d, want %d", got.NumChildren, want.NumChildren)
			}
		}
		follow(true)
		stop := b.keepAlive(5)
		c.net.Partition([]string{b.ip}, []string{a.ip, c.members[2].ip})
		follow(false)
		c.net.Heal()
		follow(true)
		stop()
		b.do(t, 0, create("/services/db", tiers.Persistent))
		c.until("/services/db reaches m1", func() bool { return a.has(t, "/services/db") })
		follow(true)
		c.stop(a)
		c.start(a)
		b.do(t, 0, tiers.Op{Kind: tiers.OpDelete, Path: "/services/db", Version: tiers.AnyVersion})
		c.until("the deletion reaches m1", func() bool { return a.record("/services/db").Deleted })
		follow(true)
		if _, has := x.Znodes["/services/db"]; has {
			t.Error("the feed missed a deletion across the restart")
		}
	})
}
