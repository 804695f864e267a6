package rollout

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// maxHeartbeatRate limits the heartbeats per second that all hosts together write for one rollout.
const maxHeartbeatRate = 500

// heartbeatInterval returns how often processes must send heartbeats, given their number and how
// long the stage's canaries must stay healthy.
func heartbeatInterval(bake time.Duration, reporters int) time.Duration {
	d := min(max(bake/10, time.Second), 5*time.Second)
	for float64(reporters) > maxHeartbeatRate*d.Seconds() {
		d *= 2
	}
	return d
}

// freshFor returns how long after a heartbeat its sender still counts as healthy.
func freshFor(interval time.Duration) time.Duration { return 2*interval + time.Second }

// lostAfter returns how long a canary may go without a heartbeat before it counts as failed. It
// allows for a leader election and for an agent's failover to another member.
func lostAfter(interval time.Duration) time.Duration { return 3*interval + 12*time.Second }

// reporter is a sender of heartbeats (a config.Value, Group or Reader) with its latest heartbeat.
type reporter struct {
	stage.Heartbeat
	host string
	path string     // path of the heartbeat's znode
	zxid tiers.Zxid // zxid of the last write
	left bool       // the sender has declared a planned exit

	seen time.Duration // when the controller first read that write, in releaseState.now time
	// unverified is true if the heartbeat already existed when this controller first read the
	// heartbeats, so that its age is unknown.
	unverified bool
}

func (p *reporter) isIn(release string, a *stage.Audience) bool {
	return a.Has(release, stage.Host{Name: p.host, Labels: p.Labels})
}

// trackReporters updates the controller's list of heartbeat senders from the heartbeats that it has
// just read. A sender whose znode was deleted or corrupted stays in the list, and therefore times
// out. Only a planned exit removes it.
func (c *releaseState) trackReporters(scan []*reporter) {
	first := c.reporters == nil
	if first {
		c.reporters = make(map[string]*reporter)
	}
	for _, p := range scan {
		if p.left {
			delete(c.reporters, p.path)
		} else if old := c.reporters[p.path]; old == nil || old.zxid != p.zxid {
			p.seen, p.unverified = c.now, first
			c.reporters[p.path] = p
		}
	}
}

// canaries returns the heartbeat senders that run on the selected canary hosts, in a stable order.
func (c *releaseState) canaries(release string, a *stage.Audience) (all []*reporter) {
	for _, path := range slices.Sorted(maps.Keys(c.reporters)) {
		if p := c.reporters[path]; p.isIn(release, a) {
			all = append(all, p)
		}
	}
	return all
}

// pruneReporters deletes the stale heartbeat znodes of processes that are not canaries. Otherwise,
// a process that exited long ago would look like a crashed canary once a later stage selects its
// host. A new leader can thus treat every stale heartbeat of a canary as a failure, without any
// other state.
func (s *Steerer) pruneReporters(ctx context.Context, c *releaseState, in *stage.Release) error {
	var stale []string
	for path, p := range c.reporters {
		if c.now-p.seen > freshFor(in.Heartbeat)+in.Heartbeat && !p.isIn(in.Name, &in.Has) {
			stale = append(stale, path)
		}
	}
	err := steps.Each(len(stale), func(i int) error {
		return steps.IgnoreMissing(steps.Apply(ctx, s.root.Tier(), steps.Delete(stale[i])))
	})
	if err == nil {
		for _, path := range stale {
			delete(c.reporters, path)
		}
	}
	return err
}

// consumed returns the indexes of the release's changes that at least one process reports using.
func (c *releaseState) consumed() map[int]bool {
	used := make(map[int]bool)
	for _, p := range c.reporters {
		for _, i := range p.Uses {
			used[i] = true
		}
	}
	return used
}

// missingCanaries returns the hosts to add to a stage so that at least one canary tests every
// changed value that is in use. It prefers the hosts that a larger percentage would select next.
func (c *releaseState) missingCanaries(in *stage.Release, has *stage.Audience) (names []string) {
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
