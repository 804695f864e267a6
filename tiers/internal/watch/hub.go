// Package watch keeps the watches on one tree, and tells their watchers of changes.
package watch

import (
	"strings"
	"sync"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/paths"
)

// Hub has the watches on one tree at one member. Its methods may be called concurrently. If a tree
// calls Fire under its lock for writes, and Add under its lock for reads, a watch is armed
// atomically with a read.
//
// A watch is a (path, scope, watcher); arming it twice is the same as once. As in ZooKeeper 3.9,
// the scopes of a watcher on a path are independent: a one-shot watch never removes a persistent
// one. Watchers are map keys, usually pointers.
type Hub struct {
	mu     sync.Mutex
	byPath map[string]*watchedPath  // guarded by mu
	owners map[tiers.Watcher]*owner // guarded by mu
	// roots are the places with recursive watches, which also see changes below them. Guarded by
	// mu.
	roots   paths.Index[*watchedPath]
	watches int    // guarded by mu
	fires   uint64 // numbers the events; see owner.told. Guarded by mu
	survey  survey // guarded by mu
	// spare is an empty list that the next Fire reuses. Guarded by mu.
	spare []tiers.Watcher
}

// keptSpare is the longest list that is kept between two events.
const maxSpare = 1 << 17

// New returns an empty hub.
func New() *Hub {
	return &Hub{byPath: make(map[string]*watchedPath), owners: make(map[tiers.Watcher]*owner)}
}

// Add arms a watch of one scope. ScopeAny and unknown scopes arm nothing.
func (h *Hub) Add(path string, s tiers.Scope, w tiers.Watcher) {
	add := scopesOf(s)
	if add == 0 || add == all {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	o := h.owners[w]
	if o == nil {
		o = &owner{watcher: w}
		h.owners[w] = o
	}
	x := o.find(path)
	if x == nil {
		p := h.byPath[path]
		if p == nil {
			p = &watchedPath{path: path}
			h.byPath[path] = p
		}
		x = o.add(p)
	}
	h.set(x, x.has|add)
	h.survey.record(path, add)
}

// Has reports whether w has a watch of that scope (ScopeAny: any) on exactly that path.
func (h *Hub) Has(path string, s tiers.Scope, w tiers.Watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.scopesOn(path, w)&scopesOf(s) != 0
}

// on returns the scopes that w has on exactly that path. Callers hold mu.
func (h *Hub) scopesOn(path string, w tiers.Watcher) scopes {
	if x := h.owners[w].find(path); x != nil {
		return x.has
	}
	return 0
}

// Remove removes w's watches of that scope (ScopeAny: any) on exactly that path, and reports
// whether there were any. An empty path with ScopeAny removes all watches of w. An event that is
// fired at the same time may still reach w.
func (h *Hub) Remove(path string, s tiers.Scope, w tiers.Watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := h.owners[w]
	if o == nil {
		return false
	}
	if path == "" && s == tiers.ScopeAny {
		for x := o.first; x != nil; x = x.next {
			h.set(x, 0)
			h.clear(x)
		}
		delete(h.owners, w)
		return true
	}
	x, take := o.find(path), scopesOf(s)
	if x == nil || x.has&take == 0 {
		return false
	}
	h.set(x, x.has&^take)
	if x.has == 0 {
		h.clear(x)
		h.disown(x)
	}
	return true
}

// Fire tells every watcher with a matching watch of the change, each once. It removes the one-shot
// watches that match; a deletion removes the data and the child watch of the znode. Watchers are
// called in no particular order, without locks of the hub. Calls of Fire must not overlap.
func (h *Hub) Fire(ev tiers.Event) {
	to := h.match(ev)
	for _, w := range to {
		w.Notify(ev)
	}
	if cap(to) < 2 || cap(to) > maxSpare {
		return
	}
	clear(to) // not to keep watchers that are gone
	h.mu.Lock()
	h.spare = to[:0]
	h.mu.Unlock()
}

// match returns the watchers of an event, and removes their one-shot watches.
func (h *Hub) match(ev tiers.Event) []tiers.Watcher {
	oneShot, matching := matched(ev.Type)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.watches == 0 {
		return nil
	}
	h.fires++
	var to []tiers.Watcher
	if at := h.byPath[ev.Path]; at != nil {
		to = h.matchExact(h.reuse(nil, len(at.watches)), at, matching, oneShot)
	}
	if matching&recursive != 0 && h.roots.Len() > 0 {
		to = h.matchRecursive(to, ev.Path)
	}
	return to
}

// here appends the watchers with a matching watch on the event's own path, and removes the one-shot
// scopes. Callers hold mu.
func (h *Hub) matchExact(to []tiers.Watcher, p *watchedPath, matching, oneShot scopes) []tiers.Watcher {
	n := 0 // how many stay
	for i, x := range p.watches {
		if x.has&matching != 0 {
			x.owner.lastEvent = h.fires
			to = append(to, x.owner.watcher)
		}
		if x.has&oneShot != 0 {
			if h.set(x, x.has&^oneShot); x.has == 0 {
				h.disown(x)
				continue
			}
		}
		if n < i {
			p.watches[n], x.index = x, n
		}
		n++
	}
	if n < len(p.watches) {
		clear(p.watches[n:])
		p.watches = p.watches[:n]
	}
	if n == 0 {
		delete(h.byPath, p.path)
	}
	return to
}

// above appends the watchers with a recursive watch at or above path. It leaves out those that are
// told already: a watcher gets one event, however many of its watches match. Callers hold mu.
func (h *Hub) matchRecursive(to []tiers.Watcher, path string) []tiers.Watcher {
	up := h.roots.Above(path)
	for p, ok := up.Next(); ok; p, ok = up.Next() {
		to = h.reuse(to, p.recursive)
		for _, x := range p.watches[:p.recursive] {
			if x.owner.lastEvent != h.fires {
				x.owner.lastEvent = h.fires
				to = append(to, x.owner.watcher)
			}
		}
	}
	return to
}

// Stats counts watchers, watched paths and watches.
func (h *Hub) Stats() (watchers, paths, watches int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.owners), len(h.byPath), h.watches
}

// Of counts the watches of w.
func (h *Hub) Of(w tiers.Watcher) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o := h.owners[w]; o != nil {
		return o.watches
	}
	return 0
}

// reuse moves to into the memory of an earlier list if more watchers follow. Callers hold mu.
func (h *Hub) reuse(to []tiers.Watcher, more int) []tiers.Watcher {
	if more < 2 || len(to)+more <= cap(to) || cap(h.spare) <= cap(to) {
		return to
	}
	to = append(h.spare, to...)
	h.spare = nil
	return to
}

// set replaces the scopes of x, and updates all that depends on them. Callers hold mu.
func (h *Hub) set(x *watch, to scopes) {
	more := to.len() - x.has.len()
	h.watches += more
	x.owner.watches += more
	was, is := x.has&recursive != 0, to&recursive != 0
	x.has = to
	if p := x.at; was != is && strings.HasPrefix(p.path, "/") { // else nothing is below it
		if p.setRecursive(x, is); p.recursive == 0 {
			h.roots.Remove(p.path)
		} else if is && p.recursive == 1 {
			h.roots.Set(p.path, p)
		}
	}
}

// clear removes x from its place. Callers hold mu.
func (h *Hub) clear(x *watch) {
	if x.at.remove(x); len(x.at.watches) == 0 {
		delete(h.byPath, x.at.path)
	}
}

// disown removes x from its owner. Callers hold mu.
func (h *Hub) disown(x *watch) {
	if x.owner.remove(x); x.owner.n == 0 {
		delete(h.owners, x.owner.watcher)
	}
}

// Any reports whether there are watches.
func (h *Hub) Any() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.watches > 0
}

// Below reports whether there are watches at path or below it. It takes as long as there are
// watched paths.
func (h *Hub) Below(path string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byPath[path] != nil {
		return true
	}
	for watched := range h.byPath {
		if tiers.AtOrBelow(watched, path) {
			return true
		}
	}
	return false
}
