package watch

import "github.com/strata-coord/strata/tiers"

// watch is what one watcher has on one path. It is in two lists: its place's and its owner's.
// Hub.mu guards it.
type watch struct {
	owner *owner
	at    *watchedPath // nil: it is in no list
	index int          // in at.watches
	has   scopes
	// The other watches of the same watcher.
	next, prev *watch
}

// place is a watched path. It exists while it has watches. Hub.mu guards it.
type watchedPath struct {
	path      string
	watches   []*watch // recursive ones first
	recursive int      // how many are recursive
}

// wide is the number of watches from which an owner uses a map.
const mapThreshold = 8

// owner has the watches of one watcher. It exists while there are any. Hub.mu guards it.
type owner struct {
	one       watch // memory for a first watch: most watchers have no other
	watcher   tiers.Watcher
	lastEvent uint64 // the last event that it got; see Hub.fires
	first     *watch
	n         int               // of the paths
	watches   int               // one for each scope on a path
	byPath    map[string]*watch // nil while there are few
}

// find returns the watch on path; nil: there is none. o may be nil.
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

// add creates a watch on p, where o has none.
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

// remove removes x in constant time. x must not be recursive any more.
func (p *watchedPath) remove(x *watch) {
	p.swap(x.index, len(p.watches)-1)
	p.watches[len(p.watches)-1] = nil
	p.watches = p.watches[:len(p.watches)-1]
}

// lead moves x into the recursive part of the list, or out of it.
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
