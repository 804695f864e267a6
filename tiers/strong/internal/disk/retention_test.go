package disk

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// newFilledLog returns a log of 100 entries of 1 MiB, with a snapshot up to the given index.
func newFilledLog(t *testing.T, leads bool, snapshot uint64) *Log {
	t.Helper()
	l, err := newQuietLog(LogConfig{
		Disk: newDisk(leads), Store: raft.NewInmemStore(), Snapshots: raft.NewInmemSnapshotStore(),
		Leads: func() bool { return leads },
	})
	if err != nil {
		t.Fatal(err)
	}
	data := make([]byte, 1<<20)
	for i := range uint64(100) {
		if err := l.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := l.c.Snapshots.Create(1, snapshot, 1, raft.Configuration{}, 1, nil); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestLogHaltsInsteadOfLosingCommittedEntries(t *testing.T) {
	// The snapshot covers 40 entries, and 60 are committed.
	for _, tc := range []struct {
		name  string
		write func(*Log) error
		halts bool
	}{
		{"compaction", func(l *Log) error { return l.DeleteRange(1, 40) }, false},
		{"truncation of uncommitted entries", func(l *Log) error { return l.DeleteRange(61, 100) },
			false},
		{"compaction beyond the snapshot", func(l *Log) error { return l.DeleteRange(1, 41) }, true},
		{"truncation of a committed entry", func(l *Log) error { return l.DeleteRange(60, 100) }, true},
		{"overwrite", func(l *Log) error { return l.StoreLog(&raft.Log{Index: 60, Term: 2}) }, true},
	} {
		l := newFilledLog(t, false, 40)
		l.c.Committed = func() uint64 { return 60 }
		err := tc.write(l)
		if errors.Is(err, ErrInvariant) != tc.halts || (l.c.Disk.Damage() != nil) != tc.halts {
			t.Errorf("%s: error = %v, want halt = %v", tc.name, err, tc.halts)
		}
		for _, index := range []uint64{41, 60} {
			var x raft.Log
			if err := l.c.Store.GetLog(index, &x); err != nil || x.Term != 1 {
				t.Errorf("%s: entry %d has term %d, %v, want term 1", tc.name, index, x.Term, err)
			}
		}
	}
}

func TestCompactionRetainsNeededEntriesWithinBudget(t *testing.T) {
	for _, tc := range []struct {
		name      string
		leads     bool
		needed    []uint64
		budget    uint64
		wantFirst uint64
	}{
		{"no lagging follower", true, nil, 200 << 20, 91},
		{"within the budget", true, []uint64{95, 50, 70}, 60 << 20, 50},
		{"whole log", true, []uint64{0}, 200 << 20, 1},
		{"one follower beyond the budget", true, []uint64{20, 70}, 60 << 20, 70},
		{"no free space", true, []uint64{70}, 0, 91},
		{"not the leader", false, []uint64{70}, 60 << 20, 91},
	} {
		l := newFilledLog(t, tc.leads, 90)
		l.c.Retain = func() ([]uint64, uint64) { return tc.needed, tc.budget }
		if err := l.DeleteRange(1, 90); err != nil {
			t.Fatal(err)
		}
		if first, _ := l.FirstIndex(); first != tc.wantFirst {
			t.Errorf("%s: first index = %d, want %d", tc.name, first, tc.wantFirst)
		}
	}
}

// Raft would accept the entries after the snapshot, and then panic when it applies those before it.
func TestUninstalledSnapshotDoesNotReplaceEntries(t *testing.T) {
	l := newFilledLog(t, false, 150)
	applied := uint64(60)
	l.c.Applied = func() uint64 { return applied }
	next := &raft.Log{Index: 151, Term: 1}
	if err := l.GetLog(150, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("GetLog(150) = %v before the installation, want ErrLogNotFound", err)
	}
	if err := l.StoreLog(next); err == nil {
		t.Error("an entry after the snapshot was stored before the installation")
	}
	applied = 150
	if err := errors.Join(l.GetLog(150, new(raft.Log)), l.StoreLog(next)); err != nil {
		t.Errorf("GetLog and StoreLog after the installation = %v, want success", err)
	}
}

// lateStore stores entries, but reports a failure, like a write that completes after its deadline.
type lateStore struct{ raft.LogStore }

func (s lateStore) StoreLogs(xs []*raft.Log) error {
	return errors.Join(s.LogStore.StoreLogs(xs), errors.New("timeout"))
}

func TestTruncationDeletesEntriesOfFailedWrite(t *testing.T) {
	l := newFilledLog(t, false, 40)
	l.inner = lateStore{l.inner}
	if err := l.StoreLog(&raft.Log{Index: 101, Term: 1}); err == nil {
		t.Fatal("StoreLog succeeded, want an error")
	}
	if err := l.DeleteRange(99, 100); err != nil {
		t.Fatal(err)
	}
	if last, err := l.c.Store.LastIndex(); err != nil || last != 98 {
		t.Errorf("LastIndex after the truncation = %d, %v, want 98", last, err)
	}
}
