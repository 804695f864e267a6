package client

import (
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/watch"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// failoverGrace is how long reads wait for the next member before the cache may serve them.
const failoverGrace = 250 * time.Millisecond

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
	o := ws.watchers[w]
	return o != nil && o.ordered
}

func (s watchStream) Join(q tiers.Query, stat tiers.Stat) bool {
	key := newGroupKey(watchKey{q.Path, q.Watch.Scope}, q.Caller, &stat)
	return s.c.watches.join(q.Watch.Watcher, q.Caller, key)
}

func (s watchStream) Resume(r watch.Resumption) {
	cluster, _ := s.c.Whereabouts()
	ws, at := &s.c.watches, watchKey{r.Path, r.Scope}
	ws.mu.Lock()
	if o := ws.watchers[r.Watcher]; o != nil && o.live[at] != nil {
		ws.mu.Unlock()
		return
	}
	a := ws.add(r.Watcher, at)
	a.caller, a.missing, a.resumed = r.Caller, r.Missing, &baseline{cluster, int64(r.Since)}
	a.owner.unconfirmed--
	a.owner.live[at] = a
	l := ws.link
	ws.mu.Unlock()
	s.c.watches.rearmLate(l, a)
}

func (s watchStream) Invalidator(root string, since tiers.Zxid) func() {
	c := s.c
	cluster, _ := c.Whereabouts()
	c.watches.mu.Lock()
	last := c.watches.last
	c.watches.mu.Unlock()
	return func() {
		c.inbox.put(func() {
			c.watches.invalidateWatches(root, last,
				&baseline{cluster, int64(since)})
		})
	}
}

// invalidateWatches tells persistent watchers that they may have missed changes, because a read of
// the subtree at root was served from an outdated cache. It affects the watches that overlap that
// subtree and existed at the time of the read, according to their numbers. It runs in the inbox
// goroutine.
func (ws *watchTable) invalidateWatches(root string, last uint64, from *baseline) {
	var affected []*watchEntry
	ws.mu.Lock()
	for _, a := range ws.byNumber {
		if !a.once() && a.number <= last && (tiers.AtOrBelow(a.path, root) ||
			a.scope == tiers.ScopeRecursive && tiers.AtOrBelow(root, a.path)) {
			if a.resumed == nil || from.zxid < a.resumed.zxid {
				a.resumed = from // for the next connection, if this one fails
			}
			affected = append(affected, a)
		}
	}
	l := ws.link
	ws.mu.Unlock()
	for _, a := range affected {
		if w, ok := a.owner.watcher.(tiers.SessionWatcher); ok {
			ws.abandonWatches(w)
		} else if l != nil {
			rearmer{c: ws.c, link: l, kind: protocol.KindFollow, done: func() {}}.reportChanges(a,
				from.zxid)
		}
	}
}

func (s watchStream) Offline() bool {
	c := s.c
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	return c.rpc.link == nil && (c.rpc.refused != nil || time.Since(c.rpc.lostAt) >= failoverGrace)
}

func (s watchStream) Cancel(p *tiers.Pending) {
	if at := p.Place(); at.Order == &s.c.rpc {
		s.c.rpc.cancel(at.Number)
	}
}

func (s watchStream) Paths() (paths []string) {
	ws := &s.c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, a := range ws.byNumber {
		if a.owner.ordered {
			paths = append(paths, a.path)
		}
	}
	return paths
}

func (s watchStream) EachData(f func(tiers.Watcher, string)) {
	ws := &s.c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for w, o := range ws.watchers {
		listed := make(map[string]bool, len(o.live))
		for at := range o.live {
			if at.scope != tiers.ScopeChildren && !listed[at.path] {
				listed[at.path] = true
				f(w, at.path)
			}
		}
	}
}
