package rollout

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// maxHeartbeatRate bounds the periodic writes of one release, per second.
const maxHeartbeatRate = 500

// heartbeatInterval returns the heartbeat interval for a stage with the given bake time and number
// of reporting processes.
func heartbeatInterval(bake time.Duration, reporters int) time.Duration {
	d := min(max(bake/10, time.Second), 5*time.Second)
	for float64(reporters) > maxHeartbeatRate*d.Seconds() {
		d *= 2
	}
	return d
}

// freshFor returns how long a heartbeat counts as evidence.
func freshFor(interval time.Duration) time.Duration { return 2*interval + time.Second }

// lostAfter returns the silence after which a canary has failed. It allows for an election and
// for an agent's failover to another member.
func lostAfter(interval time.Duration) time.Duration { return 3*interval + 12*time.Second }

// reporter is the latest heartbeat of a Value, Group or Reader.
type reporter struct {
	stage.Heartbeat
	host string
	path string     // path of the heartbeat's znode
	zxid tiers.Zxid // zxid of the last write

	seen time.Duration // when the controller first read that write, in course.now time
	// unverified is true if the write precedes the first scan, so that its age is unknown.
	unverified bool
}

func (p *reporter) isIn(release string, a *stage.Audience) bool {
	return a.Has(release, stage.Host{Name: p.host, Labels: p.Labels})
}

// trackReporters merges a scan of the heartbeats into c. A reporter whose znode was deleted or
// corrupted remains tracked, and therefore times out.
func (c *course) trackReporters(scan []*reporter) {
	first := c.reporters == nil
	if first {
		c.reporters = make(map[string]*reporter)
	}
	for _, p := range scan {
		if old := c.reporters[p.path]; old == nil || old.zxid != p.zxid {
			p.seen, p.unverified = c.now, first
			c.reporters[p.path] = p
		}
	}
}

// canaries returns the reporters in an audience, in a stable order.
func (c *course) canaries(release string, a *stage.Audience) (all []*reporter) {
	for _, path := range slices.Sorted(maps.Keys(c.reporters)) {
		if p := c.reporters[path]; p.isIn(release, a) {
			all = append(all, p)
		}
	}
	return all
}

// pruneReporters deletes the stale heartbeats of reporters that do not have the release. Every
// heartbeat in a stage's audience thus belongs to a process that was recently alive when it became
// a canary, and a new leader needs no other state to notice that one has disappeared.
func (s *Steerer) pruneReporters(ctx context.Context, c *course, in *stage.Release) error {
	var stale []string
	for path, p := range c.reporters {
		if c.now-p.seen > freshFor(in.Heartbeat)+in.Heartbeat && !p.isIn(in.Name, &in.Has) {
			stale = append(stale, path)
		}
	}
	err := steps.Each(len(stale), func(i int) error {
		op := tiers.Op{Kind: tiers.OpDelete, Path: stale[i], Version: tiers.AnyVersion}
		_, err := tiers.Do(ctx, s.root.Tier(), tiers.Txn{Ops: []tiers.Op{op}})
		if errors.Is(err, tiers.ErrNoNode) {
			return nil
		}
		return err
	})
	if err == nil {
		for _, path := range stale {
			delete(c.reporters, path)
		}
	}
	return err
}

// consumed returns the set of the changes that have a known consumer, by index.
func (c *course) consumed() map[int]bool {
	used := make(map[int]bool)
	for _, p := range c.reporters {
		for _, i := range p.Uses {
			used[i] = true
		}
	}
	return used
}

// missingCanaries returns the hosts to add to has so that every value with a consumer has a
// canary. It prefers the hosts that a larger percentage would select next.
func (c *course) missingCanaries(in *stage.Release, has *stage.Audience) (names []string) {
	covered := make(map[int]bool)
	uses, points := make(map[string][]int), make(map[string]float64)
	for _, p := range c.reporters {
		if p.isIn(in.Name, has) {
			for _, i := range p.Uses {
				covered[i] = true
			}
		} else if !p.unverified {
			uses[p.host] = append(uses[p.host], p.Uses...)
			points[p.host] = stage.Point(in.Name, p.host)
		}
	}
	byPoint := func(a, b string) int { return cmp.Compare(points[a], points[b]) }
	for _, host := range slices.SortedFunc(maps.Keys(uses), byPoint) {
		before := len(covered)
		for _, i := range uses[host] {
			covered[i] = true
		}
		if len(covered) > before {
			names = append(names, host)
		}
	}
	return names
}
