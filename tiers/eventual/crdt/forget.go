package crdt

import "maps"

// Forget discards the tombstones that arrived before the given time (see [Map.At]), and the version
// vector entries of incarnations that have no records left. It returns the paths of the discarded
// tombstones. A member that has been absent since before that time may reintroduce deleted records.
func (m *Map) Forget(before uint64) (dropped []string) {
	return m.ForgetHidden(before, func(string) (*Record, bool) { return nil, false })
}

// ForgetHidden is like Forget, but retains what is needed to compute the Stat of each existing
// znode: the tombstones of earlier znodes at its path, and its child list change counter. The
// callback reports whether a path exists and returns its visible record, if it has one.
func (m *Map) ForgetHidden(before uint64, shown func(string) (*Record, bool)) (dropped []string) {
	for _, r := range m.discard(shown, func(_ *Record, at uint64) bool { return at < before }) {
		dropped = append(dropped, r.Path)
	}
	for parent, c := range m.children {
		if c.at >= before {
			continue
		}
		if _, visible := shown(parent); visible {
			continue
		}
		delete(m.children, parent)
		m.footprint.Add(-c.charged)
		for _, r := range c.last {
			m.reindex(r)
		}
	}
	m.forgetIncarnations(before)
	return dropped
}

// Drop discards the tombstones that the second callback selects, given their arrival time, and adds
// them to [Map.Dropped]. It retains those that [Map.ForgetHidden] does, which describes shown.
func (m *Map) Drop(shown func(string) (*Record, bool), selects func(r *Record, at uint64) bool) {
	received := func(r *Record, at uint64) bool {
		return m.known.Covers(r.Origin, r.Seq) && selects(r, at)
	}
	for _, r := range m.discard(shown, received) {
		m.dropped[r.Origin] = max(m.dropped[r.Origin], r.Seq)
	}
}

// Dropped returns a vector that covers every tombstone that [Map.Drop] has discarded, and that a
// Delta therefore omits. A map whose version vector does not cover it must not pass this map's
// vector to [Map.Learn] until it has deleted the records that this map has received but no longer
// holds. It must then call [Map.LearnDropped] too.
func (m *Map) Dropped() Vector { return maps.Clone(m.dropped) }

// LearnDropped adds the result of another map's [Map.Dropped] to this map's.
func (m *Map) LearnDropped(v Vector) { m.dropped.learn(v) }

// discard removes and returns the selected tombstones, except those on which the Stat of an
// existing znode depends.
func (m *Map) discard(
	shown func(string) (*Record, bool), selects func(r *Record, at uint64) bool,
) (rs []*Record) {
	for r, at := range m.tombstones {
		if !selects(r, at) {
			continue
		}
		if now, visible := shown(r.Path); visible && (now == nil || m.preceded(now)) {
			continue
		}
		m.remove(r)
		m.reindex(r)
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

// latestIncarnation is the most recent known incarnation of a member.
type latestIncarnation struct {
	incarnation uint64
	at          uint64 // when it was first seen; see Map.At
}

// forgetIncarnations shrinks the version vector by removing past runs (incarnations) of members
// that have no records left. It removes a run only if a newer run of the same member was seen
// before the given time. Until then, that member may still deliver records that it had not sent
// before it restarted.
func (m *Map) forgetIncarnations(before uint64) {
	for _, v := range []Vector{m.known, m.relayed} {
		for o := range v {
			if o.Incarnation > m.newest[o.Name].incarnation {
				m.newest[o.Name] = latestIncarnation{o.Incarnation, m.now}
			}
		}
	}
	for _, v := range []Vector{m.known, m.relayed} {
		for o := range v {
			newest, x := m.newest[o.Name], m.written[o]
			if o.Incarnation == 0 || o.Incarnation == newest.incarnation || newest.at >= before {
				continue
			}
			if x != nil && !x.empty() {
				continue
			}
			delete(v, o)
			delete(m.written, o)
			delete(m.dropped, o)
			v[Origin{Name: o.Name}] = max(v[Origin{Name: o.Name}], o.Incarnation)
		}
	}
}
