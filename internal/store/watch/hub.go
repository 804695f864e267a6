// Package watch stores the watches on a tree and delivers change events to their watchers.
package watch

import (
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/sideband"

	"github.com/strata-coord/strata/internal/store/paths"
	"github.com/strata-coord/strata/tiers"
)

// Hub is the registry of the watches on one member's tree. It is safe for concurrent use. If the
// tree calls Fire under its write lock and Add under its read lock, each watch is registered
// atomically with its read.
//
// A watch is identified by its path, scope and watcher, and registering it twice has no further
// effect. As in ZooKeeper 3.9, a watcher's scopes on a path are independent: firing a one-shot
// watch never removes a persistent one. Watchers must be comparable, and are usually pointers.
type Hub struct {
	filter filter // written under mu

	mu     sync.Mutex
	byPath map[string]*watchedPath  // guarded by mu
	owners map[tiers.Watcher]*owner // guarded by mu
	// roots indexes the paths that have recursive watches, which also fire for changes to
	// descendants. It is guarded by mu.
	roots   paths.Index[*watchedPath]
	floors  map[*watchedPath]pathFloor // only for paths in roots; guarded by mu
	watches int                        // guarded by mu
	fires   uint64                     // counts events; see owner.lastEvent; guarded by mu
	survey  survey                     // guarded by mu
	// spare is an empty slice that the next Fire reuses. It is guarded by mu.
	spare []tiers.Watcher
	muted func(path string) bool // see Mute; guarded by mu
	// firing is set while Fire delivers several events, and late holds the scopes that were added
	// meanwhile. Both are guarded by mu.
	firing bool
	late   map[*watch]scopes

	caughtUp func() bool // see AwaitCatchUp; may be nil
	inexact  error       // set during FireSnapshot; owned by the caller of Fire
}

// maxSpare is the largest capacity of a watcher slice that is reused between events.
const maxSpare = 1 << 17

// New returns an empty hub.
func New() *Hub {
	return &Hub{
		byPath: make(map[string]*watchedPath), owners: make(map[tiers.Watcher]*owner),
		floors: make(map[*watchedPath]pathFloor),
	}
}

// Add registers a watch with one scope. It ignores ScopeAny and unknown scopes.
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
	if h.firing {
		if h.late == nil {
			h.late = make(map[*watch]scopes)
		}
		h.late[x] |= add &^ x.has
	}
	h.set(x, x.has|add)
	h.survey.record(path, add)
}

// Has reports whether w has a watch with scope s on exactly this path. ScopeAny matches every
// scope.
func (h *Hub) Has(path string, s tiers.Scope, w tiers.Watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.scopesOn(path, w)&scopesOf(s) != 0
}

// scopesOn returns the scopes that w has on exactly this path. The caller must hold h.mu.
func (h *Hub) scopesOn(path string, w tiers.Watcher) scopes {
	if x := h.owners[w].find(path); x != nil {
		return x.has
	}
	return 0
}

// Remove removes the watches of w with scope s on exactly this path, and reports whether there were
// any. ScopeAny matches every scope, and with an empty path it removes all watches of w. An event
// that is fired concurrently may still reach w.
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
	sideband.MarkWatchRemoval(w)
	return true
}

// Fire delivers the events of one transaction in order, each once to every watcher with a matching
// watch, and removes the matching one-shot watches. A deletion removes both the data watch and the
// child watch of the znode. A watch that is added concurrently applies to all of the events or to
// none, so reads must no longer return the previous state.
//
// Watchers are called in no particular order and without the hub's lock. Calls to Fire must not be
// concurrent.
func (h *Hub) Fire(events ...tiers.Event) {
	if !slices.ContainsFunc(events, func(ev tiers.Event) bool { return h.filter.mayMatch(ev.Path) }) {
		return
	}
	if len(events) > 1 {
		h.setFiring(true)
		defer h.setFiring(false)
	}
	for _, ev := range events {
		h.deliver(ev, nil)
	}
}

// FireAfter is like Fire for one event, but calls prepare for each watcher before it notifies it.
func (h *Hub) FireAfter(ev tiers.Event, prepare func(tiers.Watcher)) {
	if h.filter.mayMatch(ev.Path) {
		h.deliver(ev, prepare)
	}
}

func (h *Hub) setFiring(firing bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.firing, h.late = firing, nil
}

// active returns the scopes of x that precede the current transaction. The caller must hold h.mu.
func (h *Hub) active(x *watch) scopes {
	if h.late == nil { // avoids a map access for each watch
		return x.has
	}
	return x.has &^ h.late[x]
}

func (h *Hub) deliver(ev tiers.Event, prepare func(tiers.Watcher)) {
	to := h.match(ev)
	inexact := h.inexact
	if len(to) > 0 && h.caughtUp != nil && !h.caughtUp() {
		inexact = errReplaying
	}
	for _, w := range to {
		if inexact != nil && h.dismiss(w, inexact) {
			continue
		}
		if prepare != nil {
			prepare(w)
		}
		w.Notify(ev)
	}
	if cap(to) < 2 || cap(to) > maxSpare {
		return
	}
	clear(to) // do not keep removed watchers alive
	h.mu.Lock()
	h.spare = to[:0]
	h.mu.Unlock()
}

// match returns the watchers that must receive ev, and removes their matching one-shot watches.
func (h *Hub) match(ev tiers.Event) []tiers.Watcher {
	oneShot, matching := matched(ev.Type)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.watches == 0 || h.muted != nil && h.muted(ev.Path) {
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

// matchExact appends the watchers with a matching watch on the event's own path, and removes their
// one-shot scopes. The caller must hold h.mu.
func (h *Hub) matchExact(
	to []tiers.Watcher, p *watchedPath, matching, oneShot scopes,
) []tiers.Watcher {
	n := 0 // number of watches that remain
	for i, x := range p.watches {
		active := h.active(x)
		if active&matching != 0 {
			x.owner.lastEvent = h.fires
			to = append(to, x.owner.watcher)
		}
		if fired := active & oneShot; fired != 0 {
			h.set(x, x.has&^fired)
			if x.has == 0 {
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

// matchRecursive appends the watchers with a recursive watch on path or an ancestor. It skips
// watchers that have already matched, because a watcher receives each event only once. The caller
// must hold h.mu.
func (h *Hub) matchRecursive(to []tiers.Watcher, path string) []tiers.Watcher {
	up := h.roots.Above(path)
	for p, ok := up.Next(); ok; p, ok = up.Next() {
		to = h.reuse(to, p.recursive)
		for _, x := range p.watches[:p.recursive] {
			if x.owner.lastEvent != h.fires && h.active(x)&recursive != 0 {
				x.owner.lastEvent = h.fires
				to = append(to, x.owner.watcher)
			}
		}
	}
	return to
}

// Stats returns the numbers of watchers, watched paths and watches.
func (h *Hub) Stats() (watchers, paths, watches int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.owners), len(h.byPath), h.watches
}

// Of returns the number of watches that w has.
func (h *Hub) Of(w tiers.Watcher) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o := h.owners[w]; o != nil {
		return o.watches
	}
	return 0
}

// reuse moves a list of matched watchers into the hub's spare buffer if that avoids an allocation
// when more are appended. The caller must hold h.mu.
func (h *Hub) reuse(to []tiers.Watcher, more int) []tiers.Watcher {
	if more < 2 || len(to)+more <= cap(to) || cap(h.spare) <= cap(to) {
		return to
	}
	to = append(h.spare, to...)
	h.spare = nil
	return to
}

// set replaces the scopes of x and updates the counters and the index of recursive watches. The
// caller must hold h.mu.
func (h *Hub) set(x *watch, to scopes) {
	more := to.len() - x.has.len()
	h.watches += more
	h.filter.byTop[topHash(x.at.path)].Add(int32(more))
	x.owner.watches += more
	was, is := x.has&recursive != 0, to&recursive != 0
	x.has = to
	// Update the index of recursive watches. It omits paths without a leading slash, which have no
	// descendants.
	if p := x.at; was != is && strings.HasPrefix(p.path, "/") {
		p.setRecursive(x, is)
		if p.recursive == 0 {
			h.roots.Remove(p.path)
			delete(h.floors, p)
		} else if is && p.recursive == 1 {
			h.roots.Set(p.path, p)
		}
		if p.path == "/" {
			h.filter.wholeTree.Store(p.recursive > 0)
		}
	}
}

// clear removes the watch x from the watches on its path, and forgets the path if none remain. The
// caller must hold h.mu.
func (h *Hub) clear(x *watch) {
	x.at.remove(x)
	if len(x.at.watches) == 0 {
		delete(h.byPath, x.at.path)
	}
}

// disown removes the watch x from its watcher's list, and forgets the watcher if it has no other
// watches. The caller must hold h.mu.
func (h *Hub) disown(x *watch) {
	x.owner.remove(x)
	if x.owner.n == 0 {
		delete(h.owners, x.owner.watcher)
	}
}

// Any reports whether the hub has any watches.
func (h *Hub) Any() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.watches > 0
}

// Below reports whether there is a watch on path or any descendant. It takes time proportional to
// the number of watched paths.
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

// Covers reports whether path has a watch of any scope, or an ancestor with a recursive watch.
func (h *Hub) Covers(path string) bool {
	if !h.filter.mayMatch(path) {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byPath[path] != nil {
		return true
	}
	if h.roots.Len() == 0 {
		return false
	}
	_, found := h.roots.Nearest(path)
	return found
}
