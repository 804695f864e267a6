package crdt

import (
	"hash/crc32"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// children is a grow-only counter of the changes to one parent's child list. Each member counts its
// own changes, and the value is their sum. It therefore increases with every change that arrives,
// however late, and is equal on all members that have received the same changes.
//
// The counts of previous members stay, so a service of a long-lived fleet has thousands. Counting a
// change therefore does not visit them all.
type children struct {
	changes uint32
	sum     uint32    // sum of the hashes of the records in last; see Record.mark
	clock   uint64    // highest clock of the records in last
	at      uint64    // arrival time of the latest change; see Map.At
	last    []*Record // each member's record with the highest ListChange, sorted by member name
	charged int64     // the counter's share of Map.Footprint; see Map.chargeCounter
	// pathBytes is the total length of the paths in last, and longPathBytes that of the paths which
	// exceed maxUnchargedPath.
	pathBytes, longPathBytes int64
}

// find returns the index in c.last at which the member's record is or belongs.
func (c *children) find(member string) (int, bool) {
	return slices.BinarySearchFunc(c.last, member, func(r *Record, member string) int {
		return strings.Compare(r.Origin.Name, member)
	})
}

// addPath adds the length of path to the totals, or subtracts it if sign is -1.
func (c *children) addPath(path string, sign int64) {
	c.pathBytes += sign * int64(len(path))
	if len(path) > maxUnchargedPath {
		c.longPathBytes += sign * int64(len(path))
	}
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
		if i, found := c.find(member); found {
			return &c.last[i]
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
	switch i, found := c.find(r.Origin.Name); {
	case !found:
		c.last = slices.Insert(c.last, i, r)
		c.changes += r.ListChange
		c.sum += r.mark()
	// A member that has lost its records can issue a count twice. The later record then wins, so
	// that the counter's clock does not depend on the order of arrival.
	case r.ListChange > c.last[i].ListChange,
		r.ListChange == c.last[i].ListChange && r.Clock > c.last[i].Clock:
		before = c.last[i]
		c.last[i] = r
		c.changes += r.ListChange - before.ListChange
		c.sum += r.mark() - before.mark()
		c.addPath(before.Path, -1)
	default:
		return nil
	}
	c.addPath(r.Path, 1)
	c.clock = max(c.clock, r.Clock)
	if before != nil && before.Clock > r.Clock { // the highest clock may have been replaced
		c.clock = 0
		for _, r := range c.last {
			c.clock = max(c.clock, r.Clock)
		}
	}
	c.at = m.arrivalTime(r)
	m.chargeCounter(parent)
	return before
}
