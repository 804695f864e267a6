package client

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// armForRead registers the watch of q and fills in its wire form. A recursive watch set by a read
// covers only one tier's tree, not the routes mounted below its path. If the watcher already has
// one that covers them all, armForRead keeps that and returns nil.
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

// covers reports whether w has the given watch, including on any routes mounted below its path.
func (ws *watchTable) covers(w tiers.Watcher, at watchKey) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	o := ws.watchers[w]
	return o != nil && o.live[at] != nil && !o.live[at].partial
}

// retirePartial prepares to replace a recursive watch that omits the routes mounted below its path,
// if the watcher has one, with the given complete watch. The old watch keeps receiving events until
// the caller calls the returned function, which it must do once the member has responded.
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
