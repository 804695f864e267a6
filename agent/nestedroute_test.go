package agent

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote"
)

// nestedRouteFeeder refuses the feed of /config, as a member does if a route begins below it.
type nestedRouteFeeder struct{ tiers.Feeder }

func (f nestedRouteFeeder) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.Path == "/config" {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: tiers.ErrContract}
	}
	return f.Feeder.Feed(q)
}

func TestUncacheableMirrorPathLeavesItsSubtreesCacheable(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.do(create("/config", ""), create("/config/a", "cached"))
		c.reconfigure(func(h *remote.Host) {
			h.Feeder = nestedRouteFeeder{h.Feeder}
			h.Routes = func() []string { return []string{"/", "/config", "/config/nested"} }
		})
		a := c.open(Config{Mirror: []string{"/config"}})
		for range 3 {
			<-time.After(time.Second)
			getData(t, a, "/config/a", nil)
		}
		c.kill(0)
		if got := getData(t, a, "/config/a", nil); got != "cached" {
			t.Errorf("read /config/a without a member = %q, want the cached value", got)
		}
	})
}
