package watch

import "github.com/strata-coord/strata/tiers"

// watch holds the scopes that one watcher has on one path. It is linked into the lists of both its
// watchedPath and its owner, and is guarded by Hub.mu.
type watch struct {
	owner *owner
	at    *watchedPath // nil if the watch is unused
	index int          // position in at.watches
	has   scopes
	// next and prev link the watches of the same watcher.
	next, prev *watch
}

// watchedPath holds the watches on one path, and exists only while there are any. It is guarded by
// Hub.mu.
type watchedPath struct {
	path      string
	watches   []*watch // recursive watches come first
	recursive int      // number of recursive watches
}

// mapThreshold is the number of watched paths at which an owner starts to index its watches with a
// map.
const mapThreshold = 8

// owner holds the watches of one watcher, and exists only while there are any. It is guarded by
// Hub.mu.
type owner struct {
	one       watch // storage for the first watch; most watchers have only one
	watcher   tiers.Watcher
	lastEvent uint64 // number of the last event that it matched; see Hub.fires
	first     *watch
	n         int               // number of watched paths
	watches   int               // number of watches, counting each scope separately
	byPath    map[string]*watch // nil until there are mapThreshold paths
}

// find returns the watch that this watcher has on path, or nil if there is none. The receiver may
// be nil.
func (o *owner) find(path string) *watch {
	if o == nil {
		return nil
	}
	if o.byPath != nil {
		return o.byPath[path]
	}
	for x := o.first; x != nil; x = x.next {
		if x.at.path == path {
			return x
		}
	}
	return nil
}

// add creates a watch for this watcher on the path p. The watcher must not have one there yet.
func (o *owner) add(p *watchedPath) *watch {
	x := &o.one
	if x.at != nil {
		x = new(watch)
	}
	*x = watch{owner: o, at: p, index: len(p.watches), next: o.first}
	p.watches = append(p.watches, x)
	if x.next != nil {
		x.next.prev = x
	}
	o.first = x
	o.n++
	switch {
	case o.byPath != nil:
		o.byPath[p.path] = x
	case o.n == mapThreshold:
		o.byPath = make(map[string]*watch, 2*mapThreshold)
		for y := o.first; y != nil; y = y.next {
			o.byPath[y.at.path] = y
		}
	}
	return x
}

func (o *owner) remove(x *watch) {
	if x.prev != nil {
		x.prev.next = x.next
	} else {
		o.first = x.next
	}
	if x.next != nil {
		x.next.prev = x.prev
	}
	o.n--
	if o.byPath != nil {
		delete(o.byPath, x.at.path)
	}
	x.at = nil
}

// remove removes x from the path's watches in constant time. x must no longer be recursive.
func (p *watchedPath) remove(x *watch) {
	p.swap(x.index, len(p.watches)-1)
	p.watches[len(p.watches)-1] = nil
	p.watches = p.watches[:len(p.watches)-1]
}

// setRecursive moves the watch x into or out of the front section of p.watches, which holds the
// path's recursive watches.
func (p *watchedPath) setRecursive(x *watch, recursive bool) {
	if recursive {
		p.swap(x.index, p.recursive)
		p.recursive++
	} else {
		p.recursive--
		p.swap(x.index, p.recursive)
	}
}

func (p *watchedPath) swap(i, j int) {
	a, b := p.watches[i], p.watches[j]
	p.watches[i], p.watches[j] = b, a
	a.index, b.index = j, i
}
