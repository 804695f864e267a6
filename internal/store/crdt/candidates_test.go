package crdt

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// testWriter writes records to its map as a member does.
type testWriter struct {
	m      *Map
	origin Origin
	seq    uint64
	now    uint64
}

func (a *testWriter) write(r Record) *Record {
	a.seq++
	now := max(a.now, a.m.Shown(r.Path, hideNone).Changed+256)
	r.Clock, r.Origin, r.Seq, r.Whole = a.m.Tick(now), a.origin, a.seq, true
	if r.Created == 0 {
		r.Created = r.Clock
	}
	if !r.Deleted {
		r.Changed = r.Clock
	}
	r.ListChange = 1
	if last := a.m.LastChange(tiers.ParentPath(r.Path), a.origin.Name); last != nil {
		r.ListChange = last.ListChange + 1
	}
	a.m.Merge(&r)
	return &r
}

func (a *testWriter) tombstone(r *Record) *Record {
	return a.write(Record{Path: r.Path, Deleted: true, Session: r.Session, Created: r.Created,
		Changed: r.Changed, Version: r.Version})
}

// Several sessions can create one path concurrently, each with its own record (candidate). The most
// recently created live one is visible. When it is deleted, its replacement gets a later change
// clock.
func TestShownReturnsNewestLiveCandidate(t *testing.T) {
	a := testWriter{m: New(), origin: Origin{Name: "a", Incarnation: 1}}
	var last uint64
	checkShown := func(label string, want *Record) {
		t.Helper()
		got := a.m.Shown("/x", hideNone)
		if got.Record != want {
			t.Errorf("%s: Shown() = %+v, want %+v", label, got.Record, want)
		}
		if got.Changed < last || got.Created > got.Changed {
			t.Errorf("%s: Created = %d, Changed = %d; want Changed at least Created and at least %d",
				label, got.Created, got.Changed, last)
		}
		last = got.Changed + 1
	}
	one := a.write(Record{Path: "/x", Session: 1})
	checkShown("the first", one)
	two, three := a.write(Record{Path: "/x", Session: 2}), a.write(Record{Path: "/x", Session: 3})
	checkShown("the last", three)
	a.tombstone(two)
	if got := a.m.Shown("/x", hideNone); got.Record != three || got.Changed != last-1 {
		t.Errorf("Shown() after deleting a hidden candidate = %+v, want no change", got)
	}
	a.tombstone(three)
	checkShown("the one that is left", one)
	again := a.write(Record{Path: "/x", Session: 1, Created: one.Created})
	checkShown("its new data", again)
	a.tombstone(again)
	checkShown("nothing", nil)
}

func TestMzxidIncreasesWhenSlowClockRecordWins(t *testing.T) {
	m := New()
	m.Merge(&Record{Path: "/x", Session: 1, Whole: true, Clock: 900, Created: 100, Changed: 900,
		Origin: Origin{Name: "a", Incarnation: 1}, Seq: 1})
	late := &Record{Path: "/x", Session: 2, Whole: true, Clock: 500, Created: 500, Changed: 500,
		Origin: Origin{Name: "b", Incarnation: 1}, Seq: 1}
	m.Merge(late)
	if s := m.Shown("/x", hideNone); s.Record != late || s.Changed <= 900 {
		t.Errorf("Shown() = %+v, want the second record with Changed above 900", s)
	}
}

// Two different visible records for a path never share a change clock, in any delivery order.
func TestChangedClockIdentifiesVisibleRecord(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 4))
		writers := []*testWriter{{m: New(), origin: Origin{Name: "a", Incarnation: 1}},
			{m: New(), origin: Origin{Name: "b", Incarnation: 1}}}
		var rs []*Record
		for i := range 12 {
			a := writers[r.IntN(2)]
			a.now = uint64(100+i*10+r.IntN(50))<<16 + uint64(r.IntN(1<<15)) // their clocks differ
			if now := a.m.Shown("/x", hideNone).Record; now != nil && r.IntN(2) == 0 {
				rs = append(rs, a.tombstone(now))
			} else {
				rs = append(rs, a.write(Record{Path: "/x", Session: int64(i + 1)}))
			}
			if r.IntN(3) > 0 { // replicate the record
				writers[0].m.Merge(rs[len(rs)-1])
				writers[1].m.Merge(rs[len(rs)-1])
			}
		}
		r.Shuffle(len(rs), func(i, j int) { rs[i], rs[j] = rs[j], rs[i] })
		m := New()
		seen := make(map[uint64]string)
		for _, x := range rs {
			m.Merge(x)
			now := m.Shown("/x", hideNone)
			label := "nothing"
			if now.Record != nil {
				label = fmt.Sprint(now.Record.Origin, now.Record.Seq)
			}
			if before, ok := seen[now.Changed]; ok && before != label && label != "nothing" &&
				before != "nothing" {
				t.Fatalf("seed %d: record %s reuses clock %d of record %s",
					seed, label, now.Changed, before)
			}
			seen[now.Changed] = label
		}
	}
}

// The count of child list changes is the same on every member, even after records are superseded or
// tombstones expire.
func TestChildChangeCountSurvivesTombstoneExpiry(t *testing.T) {
	a, b := testWriter{m: New(), origin: Origin{Name: "a", Incarnation: 1}},
		testWriter{m: New(), origin: Origin{Name: "b", Incarnation: 1}}
	for i := range 5 {
		x := a.write(Record{Path: fmt.Sprint("/s/", i)})
		b.m.Merge(x)
		b.tombstone(x)
	}
	pull(b.m, a.m, 100, func() {})
	check := func(label string, m *Map) {
		t.Helper()
		if c := m.Children("/s"); c.Count != 10 || c.Clock != b.m.clock {
			t.Errorf("%s: Children() = %+v, want Count 10 and Clock %d", label, c, b.m.clock)
		}
	}
	check("after merging", a.m)
	lookup := func(path string) (*Record, bool) { return nil, path == "/s" }
	a.m.Expire(1000, lookup)
	if a.m.Len() != 0 {
		t.Errorf("Len() = %d, want 0", a.m.Len())
	}
	check("after tombstones expire", a.m)
	joiner := New()
	pull(a.m, joiner, 100, func() {})
	check("a member that joins", joiner)
	read := New() // from disk
	a.m.All(func(r *Record) bool { read.Merge(r); return true })
	check("after a restart", read)
	a.m.Expire(1000, func(string) (*Record, bool) { return nil, false })
	if c := a.m.Children("/s"); c.Count != 0 ||
		!a.m.written[a.origin].empty() {
		t.Errorf("Children() of a deleted parent = %+v, want no retained state", c)
	}
}

// Different sets of child list changes have different summaries, even with equal counts.
func TestDifferentChildChangesHaveDistinctMarks(t *testing.T) {
	seen := make(map[Changes]string)
	for _, names := range []string{"ab", "ac", "bc", "abc"} {
		m := New()
		for _, name := range names {
			m.Merge(&Record{Path: "/s/" + string(name), Whole: true, Clock: 7, ListChange: 1, Seq: 1,
				Origin: Origin{Name: string(name), Incarnation: 1}})
		}
		c := m.Children("/s")
		if other := seen[c]; other != "" || c.Mark == 0 {
			t.Errorf("Children() = %+v for both %s and %s, want distinct values with a nonzero Mark",
				c, names, other)
		}
		seen[c] = names
	}
}

// Members in different lanes never generate the same clock value, even when the hybrid clock is
// ahead of the wall clock.
func TestClockLanesDoNotCollide(t *testing.T) {
	a, b := New(), New()
	a.Lane(3, 8)
	b.Lane(12, 8)
	seen := make(map[uint64]bool)
	for range 10 {
		for _, m := range []*Map{a, b} {
			c := m.Tick(1)
			if seen[c] || m.After(c) != c || m.After(c+1) != c+8 {
				t.Errorf("Tick() = %d, After(tick+1) = %d; want unique values 8 apart", c, m.After(c+1))
			}
			seen[c] = true
		}
	}
}

// Release 0.1.0 relays one record per path and drops newer fields, so a record that it relays is
// fetched again in full.
func TestRecordsRelayedByOldReleaseAreFetchedAgain(t *testing.T) {
	a := testWriter{m: New(), origin: Origin{Name: "a", Incarnation: 1}}
	one, two := a.write(Record{Path: "/x", Session: 1}), a.write(Record{Path: "/x", Session: 2})
	bare := *two
	bare.Whole, bare.ListChange, bare.Created, bare.Changed = false, 0, 0, 0
	m := New()
	m.MergeRelayed(&bare)
	m.LearnRelayed(Vector{a.origin: 2})
	if rs, _, _ := a.m.Delta(m.Known(), m.Relayed(), 1<<20); len(rs) != 2 {
		t.Errorf("Delta() returned %d records, want 2", len(rs))
	}
	pull(a.m, m, 1<<20, func() {})
	if m.Of("/x", 1) != one || m.Of("/x", 2) != two {
		t.Errorf("On(/x) = %+v, want both complete records", m.On("/x"))
	}
	// A relayed record is not resent to a member that already has it.
	n := New()
	old := Record{Path: "/y", Clock: 1, Origin: Origin{Name: "old", Incarnation: 1}, Seq: 1}
	n.MergeRelayed(&old)
	if rs, _, _ := n.Delta(nil, Vector{old.Origin: 1}, 1<<20); len(rs) != 0 {
		t.Errorf("Delta() returned %d records, want 0", len(rs))
	}
	// A client's delete on a 0.1.0 member removes all older candidates.
	n.Merge(one)
	deleted := Record{Path: "/x", Clock: 1 << 20, Origin: old.Origin, Seq: 2, Deleted: true}
	if cleared := n.Cleared(&deleted); len(cleared) != 1 || cleared[0] != one {
		t.Errorf("Cleared() = %v, want only the first candidate", cleared)
	}
	n.MergeRelayed(&deleted)
	n.Merge(two)
	if n.Len() != 2 || n.Shown("/x", hideNone).Record != nil {
		t.Errorf("Len() = %d, Shown() = %+v; want 2 and no visible record",
			n.Len(), n.Shown("/x", hideNone))
	}
}

// Members discard a tombstone at different times, which must not affect the clocks that they report
// once the next candidate becomes visible.
func TestDiscardingTombstoneChangesNoClockOfHiddenCandidate(t *testing.T) {
	const path = "/services/x"
	clocksOfRevealed := func(discards bool) [2]uint64 {
		a := &testWriter{m: New(), origin: Origin{Name: "a", Incarnation: 1}, now: 1000}
		ended := a.write(Record{Path: path, Session: 1})
		a.write(Record{Path: path, Session: 2})
		visible := a.write(Record{Path: path, Session: 3})
		a.tombstone(ended)
		if discards {
			shown := func(string) (*Record, bool) { return visible, true }
			a.m.Discard(shown, func(*Record, uint64) bool { return true })
		}
		a.tombstone(visible)
		s := a.m.Shown(path, hideNone)
		return [2]uint64{s.Created, s.Changed}
	}
	if got, want := clocksOfRevealed(true), clocksOfRevealed(false); got != want {
		t.Errorf("clocks after Discard = %v, want %v, as without it", got, want)
	}
}
