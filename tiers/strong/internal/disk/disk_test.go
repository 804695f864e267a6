package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// brokenLog is a log that is unusable after a failed write, as raft-wal's is, until it is opened
// again.
type brokenLog struct {
	raft.LogStore
	fail   bool
	broken bool
}

func (l *brokenLog) StoreLogs(xs []*raft.Log) error {
	if l.fail {
		l.fail, l.broken = false, true
		_ = l.LogStore.StoreLogs(xs) // it reached the disk all the same, or half of it
		return syscall.EIO
	}
	if l.broken {
		return fmt.Errorf("segment is broken: %w", syscall.EIO)
	}
	return l.LogStore.StoreLogs(xs)
}

func TestLogAfterAFailedWrite(t *testing.T) {
	d := New(time.Second, slog.New(slog.DiscardHandler), func() bool { return false })
	defer d.Close()
	mem := raft.NewInmemStore()
	broken := &brokenLog{LogStore: mem}
	l, err := NewLog(LogConfig{
		Disk: d, Store: broken, Snapshots: raft.NewInmemSnapshotStore(),
		Reopen: func() (raft.LogStore, error) { broken.broken = false; return broken, nil },
		Leads:  func() bool { return false },
	})
	if err != nil {
		t.Fatal(err)
	}
	entry := func(i, term uint64) []*raft.Log {
		return []*raft.Log{{Index: i, Term: term, Data: []byte("x")}}
	}
	termOf := func(i uint64) uint64 {
		t.Helper()
		var x raft.Log
		if err := l.GetLog(i, &x); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		return x.Term
	}
	for i := uint64(1); i <= 3; i++ {
		if err := l.StoreLogs(entry(i, 1)); err != nil {
			t.Fatal(err)
		}
	}
	broken.fail = true
	if err := l.StoreLogs(entry(4, 1)); err == nil {
		t.Fatal("the write did not fail")
	}
	if d.Trouble() == nil {
		t.Error("the disk is not in trouble")
	}
	if err := l.StoreLogs(entry(4, 2)); err != nil {
		t.Fatalf("the next write: %v", err)
	}
	if last, _ := l.LastIndex(); last != 4 || termOf(4) != 2 {
		t.Errorf("the log ends at %d, of term %d; want 4, of term 2", last, termOf(4))
	}
	if err := d.Trouble(); err != nil {
		t.Errorf("the disk is still in trouble: %v", err)
	}

	// A follower cuts off 3 and 4, and then can't write: raft still counts them, and asks for them.
	if err := l.DeleteRange(3, 4); err != nil {
		t.Fatal(err)
	}
	broken.fail = true
	if err := l.StoreLogs(entry(3, 3)); err == nil {
		t.Fatal("the write did not fail")
	}
	if err := l.DeleteRange(3, 4); err != nil { // of the half that reached the disk
		t.Fatal(err)
	}
	if got := termOf(4); got != 0 {
		t.Errorf("entry 4 is of term %d; want a placeholder, of term 0", got)
	}
	var gone raft.Log
	if err := l.GetLog(4, &gone); err != nil || !IsPlaceholder(&gone) {
		t.Errorf("a placeholder would be sent: %v", err)
	}
	if err := l.StoreLogs(entry(3, 3)); err != nil {
		t.Fatal(err)
	}
	if err := l.GetLog(4, &gone); err == nil {
		t.Error("entry 4 is still counted")
	}
	// A store that lost what was acknowledged is not written on.
	if err := mem.DeleteRange(2, 3); err != nil {
		t.Fatal(err)
	}
	if err := l.StoreLogs(entry(4, 3)); err == nil ||
		!strings.Contains(err.Error(), storage.ErrCorrupt.Error()) {
		t.Errorf("after a loss: %v; want storage.ErrCorrupt", err)
	}
}

// failingStable fails that many writes.
type failingStable struct {
	raft.StableStore
	fails int
}

func (s *failingStable) SetUint64(key []byte, v uint64) error {
	if s.fails--; s.fails >= 0 {
		return syscall.ENOSPC
	}
	return s.StableStore.SetUint64(key, v)
}

// Raft panics when it can't note its term.
func TestTermThatCannotBeNoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(time.Second, slog.New(slog.DiscardHandler), func() bool { return false })
		inner := &failingStable{raft.NewInmemStore(), 20}
		s := Stable{inner, d}
		begun := time.Now()
		if err := s.SetUint64([]byte(storage.TermKey), 7); err != nil {
			t.Fatal(err)
		}
		if n, err := s.GetUint64([]byte(storage.TermKey)); err != nil || n != 7 ||
			time.Since(begun) < time.Second {
			t.Errorf("after %v the term is %d, %v", time.Since(begun), n, err)
		}
		inner.fails = 1
		if err := s.Set([]byte(storage.VoteCandidateKey), []byte("m1")); err == nil {
			t.Error("a vote that is not noted would be given")
		}
		inner.fails = 1 << 30
		done := make(chan error, 1)
		go func() { done <- s.SetUint64([]byte(storage.TermKey), 8) }()
		<-time.After(time.Minute)
		d.Close()
		if err := <-done; err != nil {
			t.Errorf("at the end: %v", err)
		}
		if !errors.Is(d.Damage(), syscall.ENOSPC) {
			t.Errorf("Damage() = %v after the term was not stored, want the member halted", d.Damage())
		}
	})
}

// The installation of a snapshot should remove the log before it. If that fails, or the member
// stops just then, entries of an old leader are left, and what follows the snapshot would not fit.
func TestLogBehindAnInstalledSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(time.Second, slog.New(slog.DiscardHandler), func() bool { return false })
		store, _, snapshots := simdisk.New(1, time.Millisecond).Open()
		l, err := NewLog(LogConfig{
			Disk: d, Store: store, Snapshots: snapshots, Leads: func() bool { return false },
		})
		if err != nil {
			t.Fatal(err)
		}
		for i := uint64(1); i <= 10; i++ {
			if err := l.StoreLog(&raft.Log{Index: i, Term: 1}); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.StoreLog(&raft.Log{Index: 51, Term: 2}); !errors.Is(err, storage.ErrCorrupt) {
			t.Errorf("a gap without a snapshot: %v", err)
		}
		sink, err := snapshots.Create(1, 50, 2, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
		for i := uint64(51); i <= 60; i++ {
			if err := l.StoreLog(&raft.Log{Index: i, Term: 2}); err != nil {
				t.Fatal(err)
			}
		}
		if first, _ := l.FirstIndex(); first != 51 {
			t.Errorf("the log begins at %d", first)
		}
		// A new leader that has other entries behind the snapshot begins there.
		var x raft.Log
		if err := l.GetLog(50, &x); err != nil || x.Term != 2 {
			t.Errorf("the end of the snapshot is of term %d, %v", x.Term, err)
		}
		if err := l.GetLog(49, &x); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("an entry before it: %v", err)
		}
	})
}

// TestCompactEmpty: raft compacts from entry 0 on if the log was empty when it looked.
func TestCompactEmpty(t *testing.T) {
	l, err := NewLog(LogConfig{
		Disk:  New(time.Minute, slog.New(slog.DiscardHandler), func() bool { return false }),
		Store: raft.NewInmemStore(), Snapshots: raft.NewInmemSnapshotStore(),
		Leads: func() bool { return false },
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.DeleteRange(0, 5); err != nil {
		t.Fatal(err)
	}
	if last, err := l.LastIndex(); last != 0 || err != nil {
		t.Errorf("the last entry is %d, %v", last, err)
	}
}

func TestEntriesOfFailedWriteAreNotPartOfLog(t *testing.T) {
	l := newFilledLog(t, false, 10)
	store := &brokenLog{LogStore: l.c.Store, fail: true}
	l.inner = store
	l.c.Reopen = func() (raft.LogStore, error) { store.broken = false; return store, nil }
	if err := l.DeleteRange(100, 100); err != nil {
		t.Fatal(err)
	}
	if err := l.StoreLog(&raft.Log{Index: 100, Term: 2}); err == nil {
		t.Fatal("the write succeeded, want an error")
	}
	// Raft still regards entry 100 of term 1 as its last.
	var x raft.Log
	if err := l.GetLog(100, &x); err != nil || !IsPlaceholder(&x) {
		t.Errorf("GetLog(100) = term %d, %v, want a placeholder", x.Term, err)
	}
	if err := l.StoreLog(&raft.Log{Index: 101, Term: 1}); err == nil {
		t.Error("an entry was stored after that of the failed write")
	}
	if err := errors.Join(l.StoreLog(&raft.Log{Index: 100, Term: 2}), l.GetLog(100, &x)); err != nil || x.Term != 2 {
		t.Errorf("entry 100 after the retry = term %d, %v, want term 2", x.Term, err)
	}
}
