package remote

import (
	"time"

	"github.com/strata-coord/strata/tiers"
	hub "github.com/strata-coord/strata/tiers/internal/watch"
)

// failoverGrace is how long reads wait for the next member before the cache may serve them.
const failoverGrace = 250 * time.Millisecond

// WatchStream connects package mirror to the client's watches. Applications do not need it.
func (c *Client) WatchStream() hub.Stream { return watchStream{c} }

// watchStream implements [hub.Stream].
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
	key := newGroupKey(place{q.Path, q.Watch.Scope}, q.Caller, &stat)
	return s.c.watches.join(q.Watch.Watcher, q.Caller, key)
}

func (s watchStream) Resume(r hub.Resumption) {
	cluster, _ := s.c.Whereabouts()
	ws, at := &s.c.watches, place{r.Path, r.Scope}
	ws.mu.Lock()
	if o := ws.watchers[r.Watcher]; o != nil && o.live[at] != nil {
		ws.mu.Unlock()
		return
	}
	a := ws.enter(r.Watcher, at)
	a.caller, a.missing, a.resumed = r.Caller, r.Missing, &baseline{cluster, int64(r.Since)}
	a.owner.under--
	a.owner.live[at] = a
	l := ws.link
	ws.mu.Unlock()
	rearmLate(s.c, l, a)
}

func (s watchStream) Invalidator(root string, since tiers.Zxid) func() {
	c := s.c
	cluster, _ := c.Whereabouts()
	c.watches.mu.Lock()
	last := c.watches.last
	c.watches.mu.Unlock()
	return func() {
		c.inbox.put(func() { invalidateWatches(c, root, last, &baseline{cluster, int64(since)}) })
	}
}

// invalidateWatches reports the changes after from to the persistent watches that overlap the
// subtree at root and are numbered up to last. It runs in the inbox goroutine.
func invalidateWatches(c *Client, root string, last uint64, from *baseline) {
	var affected []*arming
	ws := &c.watches
	ws.mu.Lock()
	for _, a := range ws.armings {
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
			abandonWatches(c, w)
		} else if l != nil {
			rearmer{c: c, link: l, kind: kindFollow, done: func() {}}.reportChanges(a, from.zxid)
		}
	}
}

func (s watchStream) Offline() bool {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link == nil && (c.refused != nil || time.Since(c.lostAt) >= failoverGrace)
}

func (s watchStream) Cancel(p *tiers.Pending) {
	if at := p.Place(); at.Order == s.c {
		s.c.cancel(at.Number)
	}
}

func (s watchStream) Paths() (paths []string) {
	ws := &s.c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, a := range ws.armings {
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
