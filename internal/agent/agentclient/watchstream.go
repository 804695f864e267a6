package agentclient

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// WatchStream returns the interface through which the cache in package mirror coordinates with the
// client's watches. Applications do not need it.
func (c *Client) WatchStream() watch.Stream { return watchStream{c} }

// watchStream implements [watch.Stream].
type watchStream struct{ c *Client }

func (s watchStream) Observe(f func(tiers.Watcher, tiers.Event, bool)) {
	s.c.watches.observer.Store(&f)
}

func (s watchStream) Ordered(w tiers.Watcher) bool {
	if _, ok := w.(tiers.SessionWatcher); ok {
		return true
	}
	ws := &s.c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	o := ws.owners[w]
	return o != nil && o.ordered
}

func (s watchStream) Join(q tiers.Query, stat tiers.Stat) bool {
	w, state := q.Watch.Watcher, watch.StateOf(&stat, nil)
	return s.c.watches.join(w, keyOf(w, watchKey{q.Path, q.Watch.Scope}, q.Caller), &state)
}

func (s watchStream) Resume(r watch.Resumption) {
	cluster := s.c.cachedCluster()
	ws, key := &s.c.watches, keyOf(r.Watcher, watchKey{r.Path, r.Scope}, r.Caller)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	same := func(x *subscription) bool {
		return x.state.Same(&r.State, r.Scope) || x.state.Missing && r.State.Missing
	}
	// If the watcher has this watch on another version, it needs a second one for this version.
	if slices.ContainsFunc(ws.find(r.Watcher, r.Path, r.Scope), func(x *subscription) bool {
		return !x.partial && (!key.once() || same(x) || x.state == r.State)
	}) {
		return
	}
	for _, x := range ws.byPath[r.Path] {
		b := ws.deferred.all[x]
		if b == nil || b.cluster != cluster || x.subscriptionKey != key || !key.once() || !same(x) {
			continue
		}
		b.zxid = max(b.zxid, int64(r.Since))
		x.add(subscriber{ws.owner(r.Watcher, &key), ws.tick()})
		return
	}
	x := ws.start(r.Watcher, key, r.Caller)
	ws.finishRequest(x, true)
	x.state = r.State
	ws.markDeferred(x, cluster, int64(r.Since))
	ws.restoreSoon(x)
}

func (s watchStream) Covers(z tiers.Zxid) bool {
	return s.c.connected.Load() && int64(z) < s.c.watches.deferred.covered.Load() &&
		!s.ReplicaUnavailable()
}

func (s watchStream) Served(z tiers.Zxid) {
	highest := &s.c.watches.cachedZxid
	for old := highest.Load(); old < int64(z) && !highest.CompareAndSwap(old, int64(z)); {
		old = highest.Load()
	}
}

func (s watchStream) Correct(ev tiers.Event) {
	ws := &s.c.watches
	s.c.inbox.put(func() {
		var matching []*subscription
		ws.mu.Lock()
		for path := ev.Path; ; path = tiers.ParentPath(path) {
			for _, x := range ws.byPath[path] {
				if watch.Matches(path, x.scope, &ev) {
					matching = append(matching, x)
				}
			}
			if path == "/" {
				break
			}
		}
		ws.mu.Unlock()
		ws.notify(ws.fireDerived(&ev, matching...), &ev, true)
	})
}

func (s watchStream) Invalidator(root string, since tiers.Zxid) func() {
	ws := &s.c.watches
	cluster := s.c.cachedCluster()
	ws.mu.Lock()
	readAt := ws.tick()
	ws.mu.Unlock()
	return func() {
		s.c.inbox.put(func() { ws.invalidate(root, readAt, cluster, int64(since)) })
	}
}

func (s watchStream) Connectivity() watch.Connectivity {
	d := &s.c.rpc
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.connectivity()
}

func (s watchStream) ReplicaUnavailable() bool {
	at := s.c.rejectedAt.Load()
	if at == nil {
		return false
	}
	if *at != s.c.Zxid() || !s.c.Alone() {
		s.c.rejectedAt.CompareAndSwap(at, nil)
		return false
	}
	return s.Connectivity() == watch.Online
}

func (s watchStream) HasLease(id tiers.SessionID) bool {
	return s.c.sessions.SafeUntil(id).After(time.Now())
}

func (s watchStream) HasMember() bool {
	d := &s.c.rpc
	d.mu.Lock()
	defer d.mu.Unlock()
	return s.c.hasSpare.Load() || d.dialed != nil && d.dialed.Err() == nil
}

func (s watchStream) HasRelay() bool {
	d := &s.c.rpc
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.relay != nil
}

func (s watchStream) AvoidStale(newest func(uint64) tiers.Zxid) { s.c.newestCached.Store(&newest) }

func (s watchStream) FailSession(id tiers.SessionID) { s.c.rpc.failSession(id) }

func (s watchStream) Cancel(p *tiers.Pending) {
	if x := s.c.rpc.callOf(p); x != nil {
		s.c.rpc.cancel(x.number)
	}
}

func (s watchStream) Paths() (paths []string) {
	ws := &s.c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.each(func(x *subscription) {
		if slices.ContainsFunc(x.watchers, func(w subscriber) bool { return w.ordered }) {
			paths = append(paths, x.path)
		}
	})
	return paths
}

func (s watchStream) EachData(f func(tiers.Watcher, string)) {
	ws := &s.c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for w, o := range ws.owners {
		listed := make(map[string]bool, len(o.watches))
		for at := range o.watches {
			if at.scope != tiers.ScopeChildren && !listed[at.path] {
				listed[at.path] = true
				f(w, at.path)
			}
		}
	}
}
