// Package crdt implements the conflict-free replicated map that stores the eventual tier's data. It
// is deterministic and uses no clock, randomness or I/O.
//
// A [Map] holds one [Record] for each path and owner: the greatest that it has seen, ordered by
// (Epoch, Clock, Origin, Seq). Taking the maximum is commutative, associative and idempotent, so
// members that have received the same records hold the same map, regardless of order or
// duplication. A deletion is also a record, called a tombstone.
//
// The records of a path that are not tombstones are its candidates. [Map.Shown] selects the most
// recently created one as the visible znode. When that one is deleted, the next becomes visible.
//
// Each [Origin] numbers its records sequentially. A [Vector] of those numbers summarizes the
// records that a member has received, and [Map.Delta] returns the records that it is missing.
package crdt

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/tiers"
)

// Vector is a version vector: for each origin (one run of a member), the sequence number up to
// which all its records have been received.
//
// The entry for a member's incarnation 0 summarizes old runs. Its value is an incarnation number:
// all unlisted runs up to that one were fully received and have no records left. Only releases up
// to 0.9.0 created such a summary, but it stays in journals, and all members pass it on.
type Vector map[Origin]uint64

// Covers reports whether the vector includes the record with the given origin and sequence number.
func (v Vector) Covers(o Origin, seq uint64) bool {
	n, listed := v[o]
	return seq <= n || !listed && o.Incarnation <= v[Origin{Name: o.Name}]
}

func (v Vector) learn(w Vector) {
	for o, n := range w {
		v[o] = max(v[o], n)
	}
}

// Map holds the replicated records and their version vector. It is not safe for concurrent use.
type Map struct {
	// records holds, for each path, the record that sorts highest by Record.Compare. A path can
	// have one record per owning session, and others holds the remaining ones.
	records   map[string]*Record
	others    map[string][]*Record
	numOthers int            // total number of records in others
	footprint atomic.Int64   // see Footprint
	acls      acltable.Table // the ACLs of records and others

	children   map[string]*children // child list change counters, by parent path
	tombstones map[*Record]uint64   // arrival time of each tombstone; see At
	known      Vector
	relayed    Vector // version vector of records relayed by release 0.1.0; see MergeRelayed
	dropped    Vector // see Dropped
	peak       int    // the largest size of records since shrink last rebuilt it
	written    map[Origin]*seqIndex
	changes    changeIndex
	clock      uint64 // highest clock seen, ignoring those beyond limit
	limit      uint64 // see Limit; 0 means no limit
	// now is the current time, which is recorded as the arrival time of tombstones. It is the last
	// value passed to At or, if At was never called, the highest passed to Tick.
	now   uint64
	timed bool   // At has been called
	lane  uint64 // see Lane
	lanes uint64 // see Lane; 0 means that lanes are not used

	uncovered map[uncoveredKey]*Record // the latest of each key; see trackSuperseded
}

// New returns an empty map.
func New() *Map {
	return &Map{records: make(map[string]*Record), others: make(map[string][]*Record),
		children: make(map[string]*children), tombstones: make(map[*Record]uint64),
		known: make(Vector), relayed: make(Vector), dropped: make(Vector),
		written: make(map[Origin]*seqIndex),
		changes: changeIndex{byOrigin: make(map[Origin]*change)}}
}

// Get returns the record of a path that sorts highest by [Record.Compare], among all owners, or nil
// if there is none. The record must not be modified.
func (m *Map) Get(path string) *Record { return m.records[path] }

// Of returns the record that the given owner has for a path, or nil if there is none. The owner is
// a session for an ephemeral znode, and otherwise 0. The record must not be modified.
func (m *Map) Of(path string, owner int64) *Record {
	r := m.records[path]
	if r == nil || r.Owner() == owner {
		return r
	}
	for _, r := range m.others[path] {
		if r.Owner() == owner {
			return r
		}
	}
	return nil
}

// On returns all records of a path, in unspecified order. There is one for each session that has
// created it as an ephemeral znode, and at most one for a non-ephemeral znode.
func (m *Map) On(path string) (rs []*Record) {
	if r := m.records[path]; r != nil {
		rs = append(append(rs, r), m.others[path]...)
	}
	return rs
}

// Len returns the number of records, including tombstones.
func (m *Map) Len() int { return len(m.records) + m.numOthers }

// Tombstones returns the number of tombstones.
func (m *Map) Tombstones() int { return len(m.tombstones) }

// All calls f for every record until f returns false. It includes superseded records that are
// retained only for their child list change count.
func (m *Map) All(f func(*Record) bool) {
	for path, r := range m.records {
		if !f(r) {
			return
		}
		for _, r := range m.others[path] {
			if !f(r) {
				return
			}
		}
	}
	for _, c := range m.children {
		for _, r := range c.last {
			if held := m.Of(r.Path, r.Owner()); (held == nil || !held.same(r)) && !f(r) {
				return
			}
		}
	}
}

// Tick returns the hybrid logical clock value for a new record. The value exceeds every clock seen
// so far, except those beyond [Map.Limit], and is not less than the current time that the caller
// passes. All members must use the same time scale.
func (m *Map) Tick(now uint64) uint64 {
	if !m.timed {
		m.now = max(m.now, now)
	}
	m.clock = m.After(max(m.clock+1, now))
	return m.clock
}

// Lane makes the map issue only clock values v for which v % lanes == lane, so that members in
// different lanes never issue the same value. Otherwise, two members that write concurrently while
// the hybrid clock is ahead of wall time could do so, and clients could not tell from the value
// that a znode had been replaced.
func (m *Map) Lane(lane, lanes uint64) { m.lane, m.lanes = lane%lanes, lanes }

// After rounds the clock value c up to the nearest one that this map may issue; see [Map.Lane].
func (m *Map) After(c uint64) uint64 {
	if m.lanes == 0 {
		return c
	}
	return c + (m.lane+m.lanes-c%m.lanes)%m.lanes
}

// Limit protects the map's clock from members whose clocks run ahead. A record with a clock above
// the given value is still merged, but does not advance the map's clock, and so does not affect
// writes to other paths.
func (m *Map) Limit(clock uint64) {
	m.limit = clock
	if m.clock > clock {
		m.clock = 0
	}
}

// At sets the current time, which is recorded as the arrival time of the tombstones merged from now
// on. [Map.Expire] discards tombstones by that time. If At is never called, the highest time passed
// to Tick is used.
func (m *Map) At(now uint64) { m.now, m.timed = now, true }

// arrivalTime returns the time to record as the arrival of r: the current time, or the record's own
// clock if no time has been set.
func (m *Map) arrivalTime(r *Record) uint64 {
	if m.now == 0 {
		return r.Clock
	}
	return m.now
}

// Merge merges a record and reports whether it became its owner's current record for the path, in
// which case the map retains r. The version vector advances only if r has its origin's next
// sequence number; [Map.Learn] closes gaps. A record that the vector already covers is ignored, so
// superseded or forgotten records cannot reappear.
//
// A [Stripped] record only adds its count. It does not advance the vector either: it may stand for
// a discarded tombstone, and the gap then shows that the deletion is still missing; see
// [Map.Dropped].
//
// To save memory, Merge may replace the Path and the ACL of r with equal values.
func (m *Map) Merge(r *Record) bool {
	if m.known.Covers(r.Origin, r.Seq) {
		return false
	}
	if r.Seq == m.known[r.Origin]+1 && r.Cause != Stripped {
		m.known[r.Origin] = r.Seq
		m.changes.add(r.Origin)
	} else if !m.holds(r) {
		m.changes.add(r.Origin)
	}
	if m.mergeRecord(r) {
		return true
	}
	if held := m.Of(r.Path, r.Owner()); held != nil && r.Compare(held) < 0 {
		m.trackSuperseded(r)
	}
	return false
}

// MergeRelayed is like Merge for a record in a journal of release 0.1.0. That release kept only one
// record per path and dropped newer fields, so the record does not advance the main version vector,
// and its complete form will still be fetched from any member that has it.
func (m *Map) MergeRelayed(r *Record) bool {
	if m.known.Covers(r.Origin, r.Seq) {
		return false
	}
	if !m.holds(r) {
		m.changes.add(r.Origin)
	}
	return m.mergeRecord(r)
}

func (m *Map) mergeRecord(r *Record) bool {
	if m.limit == 0 || r.Clock <= m.limit {
		m.clock = max(m.clock, r.Clock)
	}
	counted := m.count(r)
	old := m.Of(r.Path, r.Owner())
	wins := old == nil || r.Compare(old) > 0 || r.same(old) && r.Whole && !old.Whole
	if top := m.Of(r.Path, 0); top != nil && top != old && top.clearsPath() {
		wins = wins && r.Compare(top) > 0
	}
	wins = wins && r.Cause != Stripped
	if wins {
		for _, x := range m.Cleared(r) {
			m.remove(x)
			defer m.reindex(x)
		}
		m.place(r, old)
		m.reindex(r)
		if old != nil {
			m.reindex(old)
			m.trackSuperseded(old)
		}
	} else if r.ListChange > 0 {
		m.reindex(r)
	}
	if counted != nil {
		m.reindex(counted)
	}
	return wins
}

// Cleared returns the records that merging r would remove from other owners of the same path. There
// are none unless r is a client's delete stored by release 0.1.0. That release kept one record per
// path, so its delete removes every record that sorts lower.
func (m *Map) Cleared(r *Record) (rs []*Record) {
	if old := m.Of(r.Path, 0); !r.clearsPath() || old != nil && r.Compare(old) <= 0 {
		return nil
	}
	for _, x := range m.On(r.Path) {
		if x.Owner() != 0 && x.Compare(r) < 0 {
			rs = append(rs, x)
		}
	}
	return rs
}

// place stores r in place of old, the same owner's previous record, or adds it to the path's
// records if old is nil.
func (m *Map) place(r, old *Record) {
	if top := m.records[r.Path]; top != nil {
		r.Path = top.Path // the indexes keep that string alive
	}
	m.charge(r, old)
	if r.Deleted {
		m.tombstones[r] = m.arrivalTime(r)
	}
	delete(m.tombstones, old)
	top, others := m.records[r.Path], m.others[r.Path]
	switch {
	case top == old:
		m.records[r.Path] = r
		m.peak = max(m.peak, len(m.records))
	case old == nil:
		m.others[r.Path] = append(others, r)
		m.numOthers++
	default:
		others[slices.Index(others, old)] = r
	}
	m.promoteGreatest(r.Path)
	m.chargeCounter(r.Path)
}

// promoteGreatest moves the path's highest-sorting record into m.records, where Get expects it, if
// it is currently in m.others.
func (m *Map) promoteGreatest(path string) {
	others := m.others[path]
	for i, r := range others {
		if top := m.records[path]; r.Compare(top) > 0 {
			m.records[path], others[i] = r, top
		}
	}
}

// remove deletes r from the records of its path.
func (m *Map) remove(r *Record) {
	m.charge(nil, r)
	delete(m.tombstones, r)
	others := m.others[r.Path]
	if m.records[r.Path] == r {
		if len(others) == 0 {
			delete(m.records, r.Path)
			return
		}
		m.records[r.Path] = others[0]
		r = others[0]
	}
	m.numOthers--
	i := slices.Index(others, r)
	if others = slices.Delete(others, i, i+1); len(others) > 0 {
		m.others[r.Path] = others
		m.promoteGreatest(r.Path)
	} else {
		delete(m.others, r.Path)
	}
}

// reindex updates r's entry in the index by origin and sequence number, from which deltas are
// built. The entry keeps the whole record, only its child list change count, or nothing, depending
// on what is still needed.
func (m *Map) reindex(r *Record) {
	held := m.Of(r.Path, r.Owner())
	if held == nil || !held.same(r) {
		held = nil
		if last := m.lastChange(tiers.ParentPath(r.Path), r.Origin.Name); last != nil && (*last).same(r) {
			held = r.Strip()
			*last = held
		}
	}
	switch x := m.written[r.Origin]; {
	case held != nil:
		if x == nil {
			x = new(seqIndex)
			m.written[r.Origin] = x
		}
		x.set(held)
	case x != nil:
		x.remove(r.Seq)
		if x.empty() {
			delete(m.written, r.Origin)
		}
	}
}

// Known returns a copy of the version vector, to send to another member.
func (m *Map) Known() Vector { return maps.Clone(m.known) }

// Relayed returns a copy of the separate version vector for records that release 0.1.0 has stored,
// without the newer fields. For each record that the vector covers, the map has that record or one
// that supersedes it.
func (m *Map) Relayed() Vector { return maps.Clone(m.relayed) }

// Join returns a new vector with the higher sequence number of v and w for each origin.
func (v Vector) Join(w Vector) Vector {
	u := maps.Clone(v)
	if u == nil {
		u = make(Vector)
	}
	u.learn(w)
	return u
}

// Learn marks all records that the version vector v covers as received. Call it only after merging
// those records, for example a complete Delta from the member that sent v.
func (m *Map) Learn(v Vector) { m.raiseAll(m.known, v) }

// LearnRelayed is like [Map.Learn], but updates the separate version vector for records that
// release 0.1.0 has stored; see [Map.Relayed].
func (m *Map) LearnRelayed(v Vector) { m.raiseAll(m.relayed, v) }

// Delta returns the records that a member with version vector v may be missing, ordered by origin
// and sequence number. The result has about limit bytes at most, but at least one record if any is
// missing. After merging a complete result, that member may pass upTo to [Map.Learn]. If the result
// was truncated, the last return value is true; use a [Cursor] to fetch the rest.
//
// relayed is that member's [Map.Relayed] vector. The result omits the records in the format of
// release 0.1.0 that the member already has according to it.
func (m *Map) Delta(v, relayed Vector, limit int) (rs []*Record, upTo Vector, more bool) {
	upTo = m.Known()
	rs, more = m.delta(slices.SortedFunc(maps.Keys(m.written), Origin.Compare), v, relayed, upTo, limit)
	return rs, upTo, more
}

// delta returns the records of the given origins that v and relayed do not cover. If it truncates
// them, it reduces upTo accordingly.
func (m *Map) delta(origins []Origin, v, relayed, upTo Vector, limit int) (rs []*Record, more bool) {
	for n, o := range origins {
		if _, listed := v[o]; !listed && v.Covers(o, 1) {
			continue
		}
		for r := range m.written[o].after(v[o]) {
			if !r.Whole && r.Seq <= relayed[o] {
				continue
			}
			if limit <= 0 && len(rs) > 0 {
				upTo[o] = min(upTo[o], r.Seq-1)
				for _, later := range origins[n+1:] {
					delete(upTo, later)
				}
				// A summary of old runs would cover the runs that are no longer listed; see Vector.
				maps.DeleteFunc(upTo, func(o Origin, _ uint64) bool { return o.Incarnation == 0 })
				return rs, true
			}
			limit -= r.Size()
			rs = append(rs, r)
		}
	}
	return rs, false
}
