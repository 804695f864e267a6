package crdt

import (
	"iter"
	"maps"
	"slices"
)

// changeIndex orders the origins by their latest change, so that the time to list the recently
// changed ones does not depend on the number of the others.
type changeIndex struct {
	revision uint64 // the number of changes
	latest   *change
	byOrigin map[Origin]*change
}

// change is an origin's element in the doubly linked list of a changeIndex.
type change struct {
	origin       Origin
	revision     uint64
	older, newer *change
}

// add records a change of o.
func (x *changeIndex) add(o Origin) {
	x.revision++
	if x.latest != nil && x.latest.origin == o {
		x.latest.revision = x.revision
		return
	}
	c := x.byOrigin[o]
	if c == nil {
		c = &change{origin: o}
		x.byOrigin[o] = c
	} else {
		c.newer.older = c.older
		if c.older != nil {
			c.older.newer = c.newer
		}
	}
	c.revision, c.older, c.newer = x.revision, x.latest, nil
	if x.latest != nil {
		x.latest.newer = c
	}
	x.latest = c
}

// raise lists o in v, which is one of the map's vectors, with at least the value n.
func (m *Map) raise(v Vector, o Origin, n uint64) {
	if old, listed := v[o]; !listed || old < n {
		v[o] = n
		m.changes.add(o)
	}
}

// raiseAll calls raise for each entry of w.
func (m *Map) raiseAll(v, w Vector) {
	for o, n := range w {
		m.raise(v, o, n)
	}
}

// holds reports whether a Delta can return r, with all the fields that r has.
func (m *Map) holds(r *Record) bool {
	x := m.written[r.Origin]
	if x.empty() {
		return false
	}
	chunk, i, found := x.find(r.Seq)
	return found && (x.chunks[chunk][i].Whole || !r.Whole)
}

// Revision returns a positive number that identifies the map's current state for
// [Map.ChangedSince]. It has no meaning for another map.
func (m *Map) Revision() uint64 { return m.changes.revision + 1 }

// ChangedSince yields the origins that have changed since [Map.Revision] returned revision. An
// origin changes when the map receives a new record from it, and when its entry is added to a
// vector or raised. The map must not be modified during the iteration.
func (m *Map) ChangedSince(revision uint64) iter.Seq[Origin] {
	return func(yield func(Origin) bool) {
		for c := m.changes.latest; c != nil && c.revision >= revision; c = c.older {
			if !yield(c.origin) {
				return
			}
		}
	}
}

// Covers reports whether the map's version vector covers the given record; see [Vector.Covers].
func (m *Map) Covers(o Origin, seq uint64) bool { return m.known.Covers(o, seq) }

// Entries returns the parts of [Map.Known], [Map.Relayed] and [Map.Dropped] that belong to the
// given origins.
func (m *Map) Entries(origins iter.Seq[Origin]) (known, relayed, dropped Vector) {
	known, relayed, dropped = make(Vector), make(Vector), make(Vector)
	for o := range origins {
		if n, listed := m.known[o]; listed {
			known[o] = n
		}
		if n, listed := m.relayed[o]; listed {
			relayed[o] = n
		}
		if n, listed := m.dropped[o]; listed {
			dropped[o] = n
		}
	}
	return known, relayed, dropped
}

// DeltaListed is like [Map.Delta], but its results include only the origins that v lists,
// and no summary of old runs.
func (m *Map) DeltaListed(v, relayed Vector, limit int) (rs []*Record, upTo Vector, more bool) {
	upTo = make(Vector, len(v))
	var origins []Origin
	for _, o := range slices.SortedFunc(maps.Keys(v), Origin.Compare) {
		if n, listed := m.known[o]; listed && o.Incarnation != 0 {
			upTo[o] = n
		}
		if m.written[o] != nil {
			origins = append(origins, o)
		}
	}
	rs, more = m.delta(origins, v, relayed, upTo, limit)
	return rs, upTo, more
}
