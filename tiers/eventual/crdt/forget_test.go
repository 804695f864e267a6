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
		m.Drop(nothingShown, func(r *Record, _ uint64) bool { return r.Path == step.path })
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
	m.Drop(nothingShown, func(*Record, uint64) bool { return true })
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
