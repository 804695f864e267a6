package crdt

import (
	"maps"
	"testing"
)

var deleter = Origin{Name: "m1", Incarnation: 1}

func tombstoneAt(path string, seq uint64) *Record {
	return &Record{Path: path, Origin: deleter, Seq: seq, Clock: seq, Deleted: true, Whole: true}
}

func nothingShown(string) (*Record, bool) { return nil, false }

// Other members learn from Dropped that they must reconcile. It must not exceed the version vector,
// because they could then never catch up with it.
func TestDropReportsDiscardedTombstonesWithinVersionVector(t *testing.T) {
	m := New()
	m.Merge(tombstoneAt("/a", 1))
	m.Merge(tombstoneAt("/b", 2))
	m.Merge(tombstoneAt("/after-gap", 4))
	for _, step := range []struct {
		path string
		kept int
	}{{"/b", 2}, {"/a", 1}, {"/after-gap", 1}} {
		m.Discard(nothingShown, func(r *Record, _ uint64) bool { return r.Path == step.path })
		if got, want := m.Dropped(), (Vector{deleter: 2}); !maps.Equal(got, want) {
			t.Errorf("Dropped after selecting %s = %v, want %v", step.path, got, want)
		}
		if got := m.Tombstones(); got != step.kept {
			t.Errorf("Tombstones after selecting %s = %d, want %d", step.path, got, step.kept)
		}
	}
}

func TestDeletedRecordDoesNotReturnAfterDrop(t *testing.T) {
	m, live := New(), &Record{Path: "/a", Origin: deleter, Seq: 1, Clock: 1, Whole: true}
	m.Merge(live)
	m.Merge(tombstoneAt("/a", 2))
	m.Discard(nothingShown, func(*Record, uint64) bool { return true })
	for name, merge := range map[string]func(*Record) bool{
		"Merge": m.Merge, "MergeRelayed": m.MergeRelayed,
	} {
		merge(live)
		if got := m.Get("/a"); got != nil {
			t.Fatalf("record after %s of the deleted one = %+v, want none", name, got)
		}
	}
}

func TestLearnDroppedNeverLowersVector(t *testing.T) {
	m := New()
	m.LearnDropped(Vector{deleter: 5})
	m.LearnDropped(Vector{deleter: 3})
	if got, want := m.Dropped(), (Vector{deleter: 5}); !maps.Equal(got, want) {
		t.Errorf("Dropped = %v, want %v", got, want)
	}
}

// The entry for incarnation 0 summarizes only the runs that the vector does not list.
func TestVectorCoversForgottenButNotIncompleteRuns(t *testing.T) {
	v := Vector{{"m1", 0}: 5, {"m1", 3}: 10, {"m1", 7}: 10}
	for _, c := range []struct {
		origin Origin
		seq    uint64
		want   bool
	}{
		{Origin{"m1", 3}, 10, true}, {Origin{"m1", 3}, 11, false}, {Origin{"m1", 5}, 99, true},
		{Origin{"m1", 6}, 1, false}, {Origin{"m1", 7}, 11, false}, {Origin{"m2", 3}, 1, false},
	} {
		if got := v.Covers(c.origin, c.seq); got != c.want {
			t.Errorf("Covers(%v, %d) = %v, want %v", c.origin, c.seq, got, c.want)
		}
	}
}

// A member that has missed the tombstone learns of the deletion only from Dropped.
func TestExpireDiscardsOnlyTombstonesThatItCanReport(t *testing.T) {
	m := New()
	m.Merge(tombstoneAt("/a", 1))
	m.Merge(tombstoneAt("/after-gap", 3))
	m.Learn(Vector{{deleter.Name, deleter.Incarnation + 1}: 1})
	for range 2 {
		m.Expire(100, nothingShown)
	}
	if got, want := m.Dropped(), (Vector{deleter: 1}); !maps.Equal(got, want) {
		t.Errorf("Dropped = %v, want %v", got, want)
	}
	if m.Get("/a") != nil || m.Get("/after-gap") == nil {
		t.Errorf("records = %v, want only the one after the gap", m.records)
	}
}

// A compaction can save a state that is later than the entries that follow it in the journal.
func TestRemovalsSpareLaterState(t *testing.T) {
	old, m := tombstoneAt("/p/a", 1), New()
	old.ListChange = 5
	m.Merge(&Record{Path: "/p/a", Origin: deleter, Seq: 2, Clock: 2, Whole: true, ListChange: 1})
	m.Remove(old)
	m.RemoveCounter(old)
	if m.Get("/p/a") == nil {
		t.Error("Remove has removed a later record, want it kept")
	}
	if got := m.Children("/p").Count; got != 1 {
		t.Errorf("count after RemoveCounter of an earlier counter = %d, want 1", got)
	}
}

// A member holds a record from an interrupted sync, which its version vector does not cover. Only
// the tombstone keeps the next sync from restoring that record.
func TestTombstoneStaysUntilVectorCoversDeletedRecord(t *testing.T) {
	const path = "/services/x"
	a := &testWriter{m: New(), origin: Origin{Name: "a", Incarnation: 1}}
	fetched := &Record{Path: path, Origin: Origin{Name: "b", Incarnation: 1}, Seq: 5, Clock: 1, Whole: true}
	a.m.Merge(fetched)
	a.tombstone(a.write(Record{Path: path}))
	all := func(*Record, uint64) bool { return true }

	if d := a.m.Discard(nothingShown, all); len(d.Tombstones) != 0 {
		t.Errorf("Discard before the end of the sync = %v, want no tombstone", d.Tombstones)
	}
	a.m.Learn(Vector{fetched.Origin: fetched.Seq})
	if d := a.m.Discard(nothingShown, all); len(d.Tombstones) != 1 {
		t.Errorf("Discard after the end of the sync = %v, want one tombstone", d.Tombstones)
	}
}

func TestPagesIncludeRunThatPrecedesForgottenOne(t *testing.T) {
	m := New()
	m.Merge(&Record{Path: "/a", Origin: Origin{"a", 1}, Seq: 1, Whole: true})
	m.Merge(&Record{Path: "/b", Origin: Origin{"a", 1}, Seq: 2, Whole: true})
	m.Merge(&Record{Path: "/c", Origin: Origin{"b", 1}, Seq: 1, Whole: true})
	m.Learn(Vector{{"b", 0}: 2, {"b", 3}: 1}) // a summary, as release 0.9.0 stored it

	cursor, received := NewCursor(nil), 0
	for {
		rs, upTo, more := m.Delta(cursor.At(), nil, 1)
		cursor.Pass(rs, upTo)
		received += len(rs)
		if !more {
			break
		}
	}
	if received != m.Len() {
		t.Errorf("the pages have %d records, want %d", received, m.Len())
	}
	if got := cursor.At(); !maps.Equal(got, m.Known()) {
		t.Errorf("vector after the last page = %v, want %v", got, m.Known())
	}
}

func TestRecordOfSummarizedRunDoesNotReturn(t *testing.T) {
	m, absent := New(), New()
	m.Learn(Vector{{"a", 0}: 1, {"a", 2}: 3})
	deleted := &Record{Path: "/y", Clock: 2, Origin: Origin{"a", 1}, Seq: 2}
	if m.Merge(deleted) || m.Get("/y") != nil {
		t.Error("Merge resurrected a deleted record")
	}
	absent.Merge(deleted)
	if rs, _, _ := absent.Delta(m.Known(), nil, 1<<20); len(rs) != 0 {
		t.Errorf("Delta() = %v, want no records", rs)
	}
}
