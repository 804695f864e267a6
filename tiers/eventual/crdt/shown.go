package crdt

import "slices"

// Shown is the visible state of a path.
type Shown struct {
	Record *Record // the visible record; nil if there is none
	// Created and Changed are the hybrid clocks of the record's creation and last data change,
	// raised above those of any record that was visible before. They therefore never decrease, even
	// if another candidate was deleted or had a clock that was ahead. If Record is nil, they exceed
	// the clocks of all earlier records of the path.
	Created, Changed uint64
}

// Shown returns the most recently created candidate of path for which hidden returns false.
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
	// A higher-ranked candidate was deleted or had a later clock, so the visible clocks must be
	// raised above it. Adding the steps of all records distinguishes the different states that can
	// follow the same deletion.
	last, steps := uint64(0), uint64(0)
	look := func(r *Record) {
		steps += r.steps()
		switch {
		case r == s.Record:
		case s.Record == nil || r.Outranks(s.Record):
			last = max(last, r.changed())
		default:
			// the deletion of a lower-ranked candidate was never visible
			last = max(last, r.Changed)
		}
	}
	look(top)
	for _, r := range others {
		look(r)
	}
	last += steps
	s.Created, s.Changed = last, last
	if s.Record != nil {
		s.Created, s.Changed = max(last, s.Record.created()), max(last, s.Record.changed())
	}
	return s
}

// preceded reports whether r's path has another record that outranks r or whose data changed at the
// same clock or later.
func (m *Map) preceded(r *Record) bool {
	before := func(x *Record) bool {
		return x != r && (x.Outranks(r) || x.Changed >= r.changed())
	}
	return before(m.records[r.Path]) || slices.ContainsFunc(m.others[r.Path], before)
}
