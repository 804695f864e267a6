package mirror

import (
	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// Cached subtrees are updated independently, so a watch in the cache is ordered only with respect
// to its own subtree. Watches that need a global order are set on the member, whose connection
// orders all events and responses. Two rules extend that order to cached reads:
//
//   - The cache is never ahead of the events. The feeds of the Upstream ensure that.
//   - A session does not read from a cache that is behind its events. See Tier.decideRead.

// needsMember reports whether a watch must be set on the member instead of in the cache.
func (t *Tier) needsMember(
	w tiers.Watcher, path string, scope tiers.Scope, caller []tiers.Identity,
) bool {
	// A digest identity may grant access to znodes that are hidden from the agent, and so are
	// missing from its cache.
	if t.up.IsOrdered(w) || agentclient.HasDigests(caller) {
		return true
	}
	// Keep a watcher's watches either all in the cache or all on the member where possible, because
	// otherwise it would be notified of a change twice.
	return watch.OneShot(scope) && t.mirror.hub.Of(w) == 0 || t.up.HasWatch(w, path, scope)
}

// armsAtMember reports whether q has a watch that must be set on the member.
func (t *Tier) armsAtMember(q *tiers.Query) bool {
	w := q.Watch
	return w != nil && w.Watcher != nil && t.needsMember(w.Watcher, q.Path, w.Scope, q.Caller)
}

// sessionOf returns the session of the watcher w, whose cached reads must not lag behind the events
// that w receives. It returns zero, which stands for the Go callers, if w has no session.
func sessionOf(w tiers.Watcher) tiers.SessionID {
	if s, ok := w.(tiers.SessionWatcher); ok {
		return s.Session()
	}
	return 0
}

func identitiesOf(w tiers.Watcher) []tiers.Identity {
	if who, ok := w.(tiers.IdentifiedWatcher); ok {
		return who.Identities()
	}
	return nil
}

// observeEvent is called for each event from the member. It ensures that the watcher's subsequent
// cached reads reflect that change. Outside the replicated tree, only a SessionWatcher orders cached
// reads with the events of uncached znodes.
func (t *Tier) observeEvent(w tiers.Watcher, ev tiers.Event, resync bool) {
	replicated := t.up.isReplicated(ev.Path)
	if _, ok := w.(tiers.SessionWatcher); !ok {
		if resync {
			t.marks.requireFresh(0)
		}
		if !replicated && t.mirror.find(ev.Path) == nil {
			return
		}
	}
	t.marks.observeEvent(sessionOf(w), &ev, replicated)
}

// observeArmed is called when a persistent watch has been set on the member. It ensures that the
// watcher's subsequent cached reads reflect all earlier changes, for which the watch gets no
// events. Only a SessionWatcher needs that for a single znode on a strong route.
func (t *Tier) observeArmed(w tiers.Watcher, path string, scope tiers.Scope) {
	_, ordered := w.(tiers.SessionWatcher)
	if ordered || scope == tiers.ScopeRecursive || !t.up.Contract(path).Linearizable {
		t.marks.requireFresh(sessionOf(w))
	}
}

// moveWatches moves the watches that depended on an evicted subtree to the member. It runs in the
// subtree's goroutine, after the subtree was dropped.
func (t *Tier) moveWatches(c *Copy) {
	var candidates []agentclient.Resumption
	t.mirror.hub.Each(func(w tiers.Watcher, path string) {
		if tiers.AtOrBelow(path, c.path) || tiers.AtOrBelow(c.path, path) {
			candidates = append(candidates, agentclient.Resumption{Watcher: w, Path: path})
		}
	})
	for _, r := range candidates {
		if x := t.mirror.find(r.Path); x != nil && len(x.path) > len(c.path) && x.isReady() {
			continue // a nested cached subtree still serves this watch
		}
		c.mu.RLock()
		r.Since, r.State = c.zxid, watch.State{Missing: tiers.AtOrBelow(r.Path, c.path)}
		if n := c.nodes[r.Path]; n != nil {
			r.State = watch.StateOf(&n.Stat, nil)
		}
		c.mu.RUnlock()
		r.Caller = identitiesOf(r.Watcher)
		for r.Scope = tiers.ScopeData; r.Scope < tiers.ScopeAny; r.Scope++ {
			if r.Scope == tiers.ScopeRecursive || tiers.AtOrBelow(r.Path, c.path) {
				t.moveWatch(r)
			}
		}
	}
}

func (t *Tier) moveWatch(r agentclient.Resumption) {
	t.moving.Lock()
	defer t.moving.Unlock()
	if t.mirror.hub.Remove(r.Path, r.Scope, r.Watcher) {
		t.up.ResumeWatch(r)
	}
}

// EachDataWatch calls f for every watch that sees changes of a znode's data, in the cache or at the
// member. f must be quick and must not call t.
func (t *Tier) EachDataWatch(f func(w tiers.Watcher, path string)) {
	t.mirror.hub.EachData(f)
	t.up.EachDataWatch(f)
}
