package crdt

import (
	"cmp"
	"maps"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// Discarded lists the state that a map has discarded. A log of the merged records must include it,
// because a record that is written afterwards need not supersede that state. To replay it, call
// [Map.Remove], [Map.RemoveCounter] and [Map.Count] for its three lists, in that order.
type Discarded struct {
	Tombstones []*Record
	// Counters has, for each child list change counter, the record with its highest clock.
	Counters []*Record
	// Recounted has the records from which [Map.AdoptCounts] has rebuilt those counters.
	Recounted []*Record
}

// Expire discards the tombstones and child list change counters that arrived before the given time
// (see [Map.At]), and adds the tombstones to [Map.Dropped].
//
// It retains what is needed to compute the Stat of each existing znode: the tombstones of earlier
// znodes at its path, and its counter. The callback reports whether a path exists and returns its
// visible record, if it has one. Expire also retains a tombstone until the version vector covers
// it, except one stored by release 0.1.0, which the vector may never cover.
func (m *Map) Expire(before uint64, shown func(string) (*Record, bool)) (d Discarded) {
	d.Tombstones = m.discard(shown, func(r *Record, at uint64) bool {
		return at < before && (!r.Whole || m.known.Covers(r.Origin, r.Seq))
	})
	for parent, c := range m.children {
		if c.at >= before {
			continue
		}
		if _, visible := shown(parent); visible {
			continue
		}
		m.discardCounter(c, &d)
	}
	return d
}

// AdoptCounts discards the counts of child list changes that another map has received but
// forgotten, and adopts those that it has in their place. That map's writers have counted from zero
// again, so their new counts could not replace the old ones. theirs must have counted all its
// records, and known is its version vector.
func (m *Map) AdoptCounts(theirs *Map, known Vector) (d Discarded) {
	for parent, c := range m.children {
		forgotten := func(r *Record) bool {
			x := theirs.LastChange(parent, r.Origin.Name)
			return known.Covers(r.Origin, r.Seq) &&
				(x == nil || x.ListChange <= r.ListChange && x.Clock > r.Clock)
		}
		if !slices.ContainsFunc(c.last, forgotten) {
			continue
		}
		for _, r := range c.last {
			if forgotten(r) {
				r = theirs.LastChange(parent, r.Origin.Name)
			}
			if r != nil {
				d.Recounted = append(d.Recounted, r.Strip())
			}
		}
		m.discardCounter(c, &d)
	}
	for _, r := range d.Recounted {
		m.Count(r)
	}
	return d
}

// Count adds only the count of child list changes that r carries, even if the version vector covers
// r. It changes no vector.
func (m *Map) Count(r *Record) {
	if r.ListChange > 0 {
		m.mergeRecord(r.Strip())
	}
}

// discardCounter removes the counter c, and adds it to d.
func (m *Map) discardCounter(c *children, d *Discarded) {
	latest := slices.MaxFunc(c.last, func(r, s *Record) int { return cmp.Compare(r.Clock, s.Clock) })
	m.RemoveCounter(latest)
	d.Counters = append(d.Counters, latest)
}

// Remove removes r, or a copy of it, if it is its owner's current record for the path. It keeps the
// count of child list changes, and changes no vector.
func (m *Map) Remove(r *Record) {
	if held := m.Of(r.Path, r.Owner()); held != nil && held.same(r) {
		m.remove(held)
		m.reindex(held)
		m.chargeCounter(r.Path)
	}
}

// RemoveCounter removes the child list change counter of r's parent, unless it includes a change
// with a later clock than r's.
func (m *Map) RemoveCounter(r *Record) {
	parent := tiers.ParentPath(r.Path)
	c := m.children[parent]
	if c == nil || c.clock > r.Clock {
		return
	}
	delete(m.children, parent)
	m.footprint.Add(-c.charged)
	for _, last := range c.last {
		m.reindex(last)
	}
}

// Discard discards the tombstones that the second callback selects, given their arrival time, and
// adds them to [Map.Dropped]. It retains those that [Map.Expire] does, which describes shown.
func (m *Map) Discard(
	shown func(string) (*Record, bool), selects func(r *Record, at uint64) bool,
) Discarded {
	return Discarded{Tombstones: m.discard(shown, func(r *Record, at uint64) bool {
		return m.known.Covers(r.Origin, r.Seq) && selects(r, at)
	})}
}

// Dropped returns a vector that covers every tombstone that the map has discarded, and that a
// Delta therefore omits. A map whose version vector does not cover it must not pass this map's
// vector to [Map.Learn] until it has deleted the records that this map has received but no longer
// holds. It must then call [Map.LearnDropped] too.
func (m *Map) Dropped() Vector { return maps.Clone(m.dropped) }

// LearnDropped adds the result of another map's [Map.Dropped] to this map's.
func (m *Map) LearnDropped(v Vector) { m.raiseAll(m.dropped, v) }

// discard removes and returns the selected tombstones, except those on which the Stat of an
// existing znode depends. It adds them to m.dropped, as far as the version vector covers them.
func (m *Map) discard(
	shown func(string) (*Record, bool), selects func(r *Record, at uint64) bool,
) (rs []*Record) {
	uncovered := m.uncoveredPaths()
	for r, at := range m.tombstones {
		if uncovered[r.Path] || !selects(r, at) {
			continue
		}
		if now, visible := shown(r.Path); visible && (now == nil || m.preceded(now) || m.hides(now)) {
			continue
		}
		m.Remove(r)
		if m.known.Covers(r.Origin, r.Seq) {
			m.raise(m.dropped, r.Origin, r.Seq)
		}
		rs = append(rs, r)
	}
	m.shrink()
	return rs
}

// shrink rebuilds the hash tables once they are at most half full, because a Go map never releases
// the memory of deleted entries.
func (m *Map) shrink() {
	if len(m.records) >= m.peak/2 {
		return
	}
	m.records, m.tombstones = maps.Collect(maps.All(m.records)), maps.Collect(maps.All(m.tombstones))
	m.peak = len(m.records)
}
