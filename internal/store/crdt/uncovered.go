package crdt

import "maps"

// uncoveredKey identifies the superseded records of one origin at one path.
type uncoveredKey struct {
	path   string
	origin Origin
}

// trackSuperseded remembers a znode's record that has lost a merge, unless the version vector
// covers it. Another member can send such a record again, so the tombstones of its path must stay
// until the vector rejects it. That normally takes one sync. It never happens if the record follows
// a gap that no member can fill, because its origin has crashed and lost its last records.
func (m *Map) trackSuperseded(r *Record) {
	if r.Deleted && r.Cause != Stripped || !r.Whole || m.known.Covers(r.Origin, r.Seq) {
		return
	}
	if m.uncovered == nil {
		m.uncovered = make(map[uncoveredKey]*Record)
	}
	key := uncoveredKey{r.Path, r.Origin}
	if last := m.uncovered[key]; last == nil || last.Seq < r.Seq {
		x := r.Strip()
		x.ListChange = 0 // a replay must not bring back a discarded counter
		m.uncovered[key] = x
	}
}

// Superseded returns a [Stripped] copy of each superseded record that the version vector does not
// cover, and for which the map therefore retains tombstones. A snapshot must include them after the
// records of [Map.All], so that merging it restores that need.
func (m *Map) Superseded() (rs []*Record) {
	for _, r := range m.uncovered {
		if !m.known.Covers(r.Origin, r.Seq) {
			rs = append(rs, r)
		}
	}
	return rs
}

// uncoveredPaths forgets the superseded records that the version vector now covers, and returns the
// paths of the others.
func (m *Map) uncoveredPaths() map[string]bool {
	maps.DeleteFunc(m.uncovered, func(_ uncoveredKey, r *Record) bool {
		return m.known.Covers(r.Origin, r.Seq)
	})
	if len(m.uncovered) == 0 {
		m.uncovered = nil // a Go map never releases the memory of deleted entries
		return nil
	}
	paths := make(map[string]bool)
	for key := range m.uncovered {
		paths[key.path] = true
	}
	return paths
}
