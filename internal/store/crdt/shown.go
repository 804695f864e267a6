package crdt

import "slices"

// Shown is the state of a path as clients see it, chosen among the records of the path's owners.
type Shown struct {
	Record *Record // the visible record; nil if there is none
	// Created and Changed are the hybrid clocks of the record's creation and last data change. They
	// are raised above those of any previously visible record, so that clients never see them
	// decrease when another owner's record takes over the path. If Record is nil, they exceed the
	// clocks of all earlier records of the path.
	Created, Changed uint64
}

// Shown returns the state of path that clients see: the most recently created record that is not a
// tombstone and that the callback does not report as hidden.
func (m *Map) Shown(path string, hidden func(*Record) bool) (s Shown) {
	top, others := m.records[path], m.others[path]
	if top == nil {
		return s
	}
	consider := func(r *Record) {
		if r.Deleted || hidden(r) {
			return
		}
		if s.Record == nil || r.Outranks(s.Record) {
			s.Record = r
		}
	}
	consider(top)
	for _, r := range others {
		consider(r)
	}
	if s.Record != nil && !m.preceded(s.Record) {
		return Shown{s.Record, s.Record.created(), s.Record.changed()}
	}
	// Another session's record for this path may have been visible with a later clock. Report
	// higher clocks, so that clients never see the znode's zxids decrease. Also add the number of
	// changes to all the path's records, so that different states after the same deletion get
	// different clocks.
	last, steps := uint64(0), uint64(0)
	visit := func(r *Record) {
		steps += r.steps()
		switch {
		case r == s.Record:
		case s.Record == nil || r.Outranks(s.Record):
			last = max(last, r.changed())
		default:
			// r ranks below the visible record, so clients never saw r being deleted. Use the clock
			// of its last data change, not that of its deletion.
			last = max(last, r.Changed)
		}
	}
	visit(top)
	for _, r := range others {
		visit(r)
	}
	last += steps
	s.Created, s.Changed = last, last
	if s.Record != nil {
		s.Created, s.Changed = max(last, s.Record.created()), max(last, s.Record.changed())
	}
	return s
}

// hides reports whether the visible record r hides another candidate. Once that becomes visible,
// its clocks depend on all tombstones of the path.
func (m *Map) hides(r *Record) bool {
	hidden := func(x *Record) bool { return x != r && !x.Deleted }
	return hidden(m.records[r.Path]) || slices.ContainsFunc(m.others[r.Path], hidden)
}

// preceded reports whether clients may have seen another record at r's path with clocks as late as
// r's: one that takes precedence over r, or whose data changed no earlier.
func (m *Map) preceded(r *Record) bool {
	before := func(x *Record) bool {
		return x != r && (x.Outranks(r) || x.Changed >= r.changed())
	}
	return before(m.records[r.Path]) || slices.ContainsFunc(m.others[r.Path], before)
}
