package mirror

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// homeOf describes the cluster that the upstream is connected to, for storing with the disk cache.
func homeOf(up Upstream, d *disk.Disk) (at disk.Cluster) {
	at.Name, at.Members = up.Whereabouts()
	at.Who = d.Who()
	prefixes := up.Prefixes()
	at.Contracts = make(map[string]tiers.Contract, len(prefixes))
	for _, prefix := range prefixes {
		at.Contracts[prefix] = up.Contract(prefix)
	}
	return at
}

// Roots returns the roots of the cached subtrees that exist and can currently serve reads.
func (t *Tier) Roots() (paths []string) {
	for _, c := range t.mirror.Copies() {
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
	for _, c := range t.mirror.Copies() {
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
	for _, c := range m.Copies() {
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

// connectivity returns the state that determines which reads the cache may serve.
func (t *Tier) connectivity() watch.Connectivity {
	switch {
	case t.stream != nil:
		return t.stream.Connectivity()
	case t.up.Cut():
		return watch.Offline
	case t.up.FeedsOnly():
		return watch.FailingOver
	}
	return watch.Online
}

// offline reports whether no source can bring the subtrees of the replicated tree, or those of
// other trees, up to the positions that clients have seen. They are then served regardless of marks
// and barriers, because one lost batch would otherwise make them unreadable for the whole outage.
// Lock holders are the exception; see Tier.fallbackNeed.
func (t *Tier) offline(replicated bool) bool {
	return t.connectivity() == watch.Offline ||
		replicated && t.stream != nil && t.stream.ReplicaUnavailable()
}

// noQuorumReachable reports whether the disk cache may be served. A member that has restarted
// without a quorum can neither update the cache nor serve its reads.
func (t *Tier) noQuorumReachable() bool {
	r, ok := t.up.(tiers.QuorumReporter)
	return t.up.Cut() || ok && r.Alone()
}

// mayReadOffline reports whether the cache may serve a read that failed upstream with err. That
// includes reads that went to the member only to set a watch.
func (t *Tier) mayReadOffline(q *tiers.Query, err error) bool {
	if !retry.Transient(err) {
		return false
	}
	c := t.up.Contract(q.Path)
	if _, limited := errors.AsType[*tiers.LimitedError](err); limited || c.Linearizable {
		return false
	}
	return errors.Is(err, errOffline) || errors.Is(err, tiers.ErrStale) ||
		t.connectivity() != watch.Online || t.offline(c.ReplicatedZxids) || t.armsAtMember(q)
}

// readOffline serves a read from the in-memory cache, after loadOffline. It does not block.
func (t *Tier) readOffline(q *tiers.Query, holder bool) (v tiers.View, ok bool, err error) {
	if q.Want == tiers.WantParts {
		return t.readPartsOffline(q, holder, false, func(one *tiers.Query) (tiers.View, bool, error) {
			return t.readOffline(one, holder)
		})
	}
	c := t.up.Contract(q.Path) // the contract may not have been known when the read began
	seen := t.marks.of(q.Session)
	return t.readFallback(q, &c, &seen, holder)
}

// loadOffline tries to load the znodes that q needs from the relay, and then from the disk cache.
func (t *Tier) loadOffline(ctx context.Context, q *tiers.Query) {
	if q.Want == tiers.WantParts {
		_, _ = q.ReadParts(func(one tiers.Query) (tiers.View, error) { // readOffline rejects bad parts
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
	if cached() || !t.up.FeedsOnly() && !t.noQuorumReachable() {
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
	return t.up.FeedsOnly() || t.stream != nil && t.stream.HasRelay() && t.offline(c.ReplicatedZxids)
}

// findOrLoad is like Mirror.Find, but while no quorum is reachable, it prefers a subtree on disk to
// one that has not been loaded. A path of Options.Keep, for example, may have been saved only in
// parts.
func (t *Tier) findOrLoad(path string) *Copy {
	c := t.mirror.Find(path)
	if c != nil && c.isReady() || t.disk == nil || !t.noQuorumReachable() {
		return c
	}
	if top, ok := t.stored(path); ok {
		return cmp.Or(t.mirror.Split(top), c)
	}
	return c
}

// Memory returns the cached subtree from which a relay can stream the changes of path to other
// agents, and starts caching it if necessary. While no quorum is reachable, it prefers a subtree
// that is stored on disk. It returns nil if the cache is full.
func (t *Tier) Memory(path string) *Copy {
	if c := t.findOrLoad(path); c != nil && c != t.mirror.Find(path) {
		return c // it encloses a subtree that has not been loaded
	}
	t.coalesce(path)
	c := t.mirror.Use(path)
	if c != nil && c.path != path && t.connectivity() == watch.Online {
		// A larger subtree cannot be served to other agents if ACLs hide part of it from this
		// process. Try caching only path, where nothing may be hidden.
		if c.coalesced && !c.isReady() || c.isReady() && !c.Whole() {
			return t.mirror.split(path, true)
		}
	}
	return c
}
