package client

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// armForRead registers the watch of q and describes it in spec. A read arms a recursive watch in
// only one tree, so armForRead returns nil instead of replacing a watch that covers several.
func (ws *watchTable) armForRead(q *tiers.Query, spec *protocol.WatchSpec) *watchEntry {
	below := func(p route) bool { return p.prefix != q.Path && tiers.AtOrBelow(p.prefix, q.Path) }
	if q.Watch.Scope != tiers.ScopeRecursive || !slices.ContainsFunc(ws.c.routes.known(), below) {
		return ws.arm(q, spec)
	}
	if ws.covers(q.Watch.Watcher, watchKey{q.Path, q.Watch.Scope}) {
		return nil
	}
	a := ws.arm(q, spec)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a.partial = true
	return a
}

// covers reports whether w has that watch in all the trees that it spans.
func (ws *watchTable) covers(w tiers.Watcher, at watchKey) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	o := ws.watchers[w]
	return o != nil && o.live[at] != nil && !o.live[at].partial
}

// retirePartial prepares for the watch a to replace a partial recursive watch, if there is one. The
// caller must call done after the member has responded. Until then, the partial watch still
// receives the earlier events.
func (ws *watchTable) retirePartial(a *watchEntry) (done func()) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	old := a.owner.live[a.watchKey]
	if old == nil || !old.partial {
		return func() {}
	}
	delete(a.owner.live, a.watchKey)
	return func() {
		ws.c.inbox.put(func() {
			ws.mu.Lock()
			defer ws.mu.Unlock()
			ws.remove(old)
		})
	}
}
