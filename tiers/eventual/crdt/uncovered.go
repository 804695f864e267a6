package crdt

import "maps"

// uncoveredKey identifies the superseded records of one origin at one path.
type uncoveredKey struct {
	path   string
	origin Origin
}

// trackSuperseded remembers a record that a merge has replaced, unless the version vector covers
// it. That happens while a sync is incomplete. Another member will send such a record again, so the
// tombstones of its path must stay until the vector rejects it.
func (m *Map) trackSuperseded(r *Record) {
	if r.Deleted || !r.Whole || m.known.Covers(r.Origin, r.Seq) {
		return
	}
	if m.uncovered == nil {
		m.uncovered = make(map[uncoveredKey]uint64)
	}
	key := uncoveredKey{r.Path, r.Origin}
	m.uncovered[key] = max(m.uncovered[key], r.Seq)
}

// uncoveredPaths forgets the superseded records that the version vector now covers, and returns the
// paths of the others.
func (m *Map) uncoveredPaths() map[string]bool {
	maps.DeleteFunc(m.uncovered, func(key uncoveredKey, seq uint64) bool {
		return m.known.Covers(key.origin, seq)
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
