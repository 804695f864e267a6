package crdt

import (
	"hash/crc32"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// children is a grow-only counter of the changes to one parent's child list. Each member counts its
// own changes, and the value is their sum. It therefore increases with every change that arrives,
// however late, and is equal on all members that have received the same changes.
type children struct {
	changes uint32
	sum     uint32    // sum of the hashes of the records in last; see Record.mark
	clock   uint64    // highest clock of the records in last
	at      uint64    // arrival time of the latest change; see Map.At
	last    []*Record // each member's record with the highest ListChange
	charged int64     // the counter's share of Map.Footprint; see Map.chargeCounter
}

// Changes summarizes the known changes to a znode's child list.
type Changes struct {
	Count uint32
	Clock uint64 // highest hybrid clock of any change
	// Mark is a hash of the known child list changes, so that two members with equally many but
	// different changes can be told apart. It is nonzero if the list has ever changed.
	Mark uint8
}

// Children returns the summary of changes to the child list of path. It is zero for a znode that
// has never had children.
func (m *Map) Children(path string) Changes {
	if c := m.children[path]; c != nil {
		return Changes{Count: c.changes, Clock: c.clock, Mark: uint8(1 + c.sum>>16%255)}
	}
	return Changes{}
}

// mark returns r's contribution to Changes.Mark: a hash of its writer's name and its child list
// change count. The result is the same on every member.
func (r *Record) mark() uint32 {
	h := crc32.ChecksumIEEE([]byte(r.Origin.Name)) ^ r.ListChange*0x9e3779b1
	h ^= h >> 16
	h *= 0x85ebca6b
	h ^= h >> 13
	h *= 0xc2b2ae35
	return h ^ h>>16
}

// LastChange returns the record of the given member's latest change to the child list of parent, or
// nil if there is none.
func (m *Map) LastChange(parent, member string) *Record {
	if last := m.lastChange(parent, member); last != nil {
		return *last
	}
	return nil
}

// Counts reports whether r carries its writer's latest count of changes to the parent's child list.
// The parent's Cversion depends on that count, so r must be retained even if it has been
// superseded.
func (m *Map) Counts(r *Record) bool {
	if r.ListChange == 0 {
		return false
	}
	last := m.lastChange(tiers.ParentPath(r.Path), r.Origin.Name)
	return last != nil && (*last).same(r)
}

func (m *Map) lastChange(parent, member string) **Record {
	if c := m.children[parent]; c != nil {
		for i, r := range c.last {
			if r.Origin.Name == member {
				return &c.last[i]
			}
		}
	}
	return nil
}

// count updates the parent's child list change counter with the count that r carries. It returns
// the record that carried the same member's previous count, if r replaces one.
func (m *Map) count(r *Record) (before *Record) {
	if r.ListChange == 0 {
		return nil
	}
	parent := tiers.ParentPath(r.Path)
	c := m.children[parent]
	if c == nil {
		c = new(children)
		// The key must not keep the path of this child alive, which may be much longer.
		if up := m.records[parent]; up != nil {
			m.children[up.Path] = c
		} else {
			m.children[strings.Clone(parent)] = c
		}
	}
	last := m.lastChange(parent, r.Origin.Name)
	switch {
	case last == nil:
		c.last = append(c.last, r)
		c.changes += r.ListChange
		c.sum += r.mark()
	case r.ListChange > (*last).ListChange:
		before = *last
		*last = r
		c.changes += r.ListChange - before.ListChange
		c.sum += r.mark() - before.mark()
	default:
		return nil
	}
	c.clock = 0
	for _, r := range c.last {
		c.clock = max(c.clock, r.Clock)
	}
	c.at = m.arrivalTime(r)
	m.chargeCounter(parent)
	return before
}
