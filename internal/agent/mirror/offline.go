package mirror

import (
	"cmp"
	"context"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Roots returns the roots of the cached subtrees that exist and can currently serve reads.
func (t *Tier) Roots() (paths []string) {
	for _, c := range t.mirror.allCopies() {
		c.mu.RLock()
		if c.canServe() && c.nodes[c.path] != nil {
			paths = append(paths, c.path)
		}
		c.mu.RUnlock()
	}
	return paths
}

// Staleness returns the age of the oldest cached subtree that can currently serve reads. known is
// false if there is none.
func (t *Tier) Staleness() (age time.Duration, known bool) {
	for _, c := range t.mirror.allCopies() {
		c.mu.RLock()
		if c.canServe() {
			age, known = max(age, c.m.clock.Now().Sub(c.fresh)), true
		}
		c.mu.RUnlock()
	}
	return age, known
}

// newestEventual returns the highest Mzxid outside the replicated tree, among the subtrees that
// were not last updated by the given member instance.
func (m *Mirror) newestEventual(instance uint64) (z tiers.Zxid) {
	for _, c := range m.allCopies() {
		c.mu.RLock()
		sameCluster := c.provenance != foreign && c.generation == m.generation.Load()
		if sameCluster && !c.replicated && c.progress.Instance != instance {
			for _, n := range c.nodes {
				z = max(z, n.Stat.Mzxid)
			}
		}
		c.mu.RUnlock()
	}
	return z
}

// loadOffline tries to load the znodes that q needs from the relay, and then from the disk cache.
func (t *Tier) loadOffline(ctx context.Context, q *tiers.Query) {
	if q.Want == tiers.WantParts {
		_, _ = q.ReadParts(func(one tiers.Query) (tiers.View, error) { // decideRead rejects bad parts
			t.loadOffline(ctx, &one)
			return tiers.View{}, nil
		})
		return
	}

	c, seen := t.up.Contract(q.Path), t.marks.of(q.Session)
	cached := func() bool { // loading cannot update a subtree that is only too old for a lock holder
		_, ok, _ := t.mirror.read(q, t.fallbackNeed(&c, &seen, false), false)
		return ok
	}
	if cached() || !t.up.FeedsOnly() && !t.up.noQuorumReachable() {
		return
	}
	if t.onlyRelayServes(&c) && t.prepare(ctx, q.Path) && cached() || t.disk == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, initialLoadTimeout)
	defer cancel()
	x := t.findOrLoad(q.Path)
	if x == nil || !x.hasDiskState(ctx) {
		return
	}
	select {
	case <-x.ready:
	case <-x.ctx.Done():
	case <-ctx.Done():
	}
}

// onlyRelayServes reports whether paths with the contract c can be read only by caching them from
// the relay.
func (t *Tier) onlyRelayServes(c *tiers.Contract) bool {
	return t.up.FeedsOnly() || t.up.HasRelay() && t.up.offline(c.ReplicatedZxids)
}

// findOrLoad is like Mirror.find, but while no quorum is reachable, it prefers a subtree on disk to
// one that has not been loaded. A path of Options.Keep, for example, may have been saved only in
// parts.
func (t *Tier) findOrLoad(path string) *Copy {
	c := t.mirror.find(path)
	if c != nil && c.isReady() || t.disk == nil || !t.up.noQuorumReachable() {
		return c
	}
	if top, ok := t.stored(path); ok {
		return cmp.Or(t.mirror.split(top), c)
	}
	return c
}
