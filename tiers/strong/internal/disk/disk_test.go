package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// brokenLog, like raft-wal, is unusable after a failed write until it is reopened.
type brokenLog struct {
	raft.LogStore
	fail   bool
	broken bool
}

func (l *brokenLog) StoreLogs(xs []*raft.Log) error {
	if l.fail {
		l.fail, l.broken = false, true
		_ = l.LogStore.StoreLogs(xs) // the data may reach the disk despite the error
		return syscall.EIO
	}
	if l.broken {
		return fmt.Errorf("segment is broken: %w", syscall.EIO)
	}
	return l.LogStore.StoreLogs(xs)
}

func TestLogReopensAfterFailedWrite(t *testing.T) {
	d := New(time.Second, slog.New(slog.DiscardHandler), func(time.Duration) bool { return false })
	defer d.Close()
	mem := raft.NewInmemStore()
	broken := &brokenLog{LogStore: mem}
	l, err := newQuietLog(LogConfig{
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
			t.Fatalf("GetLog(%d) = %v, want success", i, err)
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
		t.Fatal("the write succeeded, want an error")
	}
	if d.Trouble() == nil {
		t.Error("Trouble() = nil after a failed write, want an error")
	}
	if err := l.StoreLogs(entry(4, 2)); err != nil {
		t.Fatalf("next write = %v, want success", err)
	}
	if last, _ := l.LastIndex(); last != 4 || termOf(4) != 2 {
		t.Errorf("last entry = %d with term %d, want 4 with term 2", last, termOf(4))
	}
	if err := d.Trouble(); err != nil {
		t.Errorf("Trouble() after a successful write = %v, want nil", err)
	}

	// A follower truncates entries 3 and 4, and its next write fails. Raft still regards them as
	// part of the log, and reads them.
	if err := l.DeleteRange(3, 4); err != nil {
		t.Fatal(err)
	}
	broken.fail = true
	if err := l.StoreLogs(entry(3, 3)); err == nil {
		t.Fatal("the write succeeded, want an error")
	}
	if err := l.DeleteRange(3, 4); err != nil { // removes the failed write from the store
		t.Fatal(err)
	}
	if got := termOf(4); got != 0 {
		t.Errorf("entry 4 has term %d, want a placeholder with term 0", got)
	}
	var placeholder raft.Log
	if err := l.GetLog(4, &placeholder); err != nil || !IsPlaceholder(&placeholder) {
		t.Errorf("GetLog(4) = %+v, %v; want a placeholder", placeholder, err)
	}
	if err := l.StoreLogs(entry(3, 3)); err != nil {
		t.Fatal(err)
	}
	if err := l.GetLog(4, &placeholder); err == nil {
		t.Error("GetLog(4) succeeded after entry 3 was replaced, want an error")
	}
	// The log refuses to append to a store that has lost acknowledged entries.
	if err := mem.DeleteRange(2, 3); err != nil {
		t.Fatal(err)
	}
	if err := l.StoreLogs(entry(4, 3)); err == nil ||
		!strings.Contains(err.Error(), storage.ErrCorrupt.Error()) {
		t.Errorf("StoreLogs after data loss = %v, want storage.ErrCorrupt", err)
	}
}

// failingStable fails the given number of writes.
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

// Raft panics if it cannot store its term, so that write must never return an error.
func TestFailedTermWriteIsRetried(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := New(time.Second, slog.New(slog.DiscardHandler), func(time.Duration) bool { return false })
		inner := &failingStable{raft.NewInmemStore(), 20}
		s := Stable{StableStore: inner, Disk: d}
		begun := time.Now()
		if err := s.SetUint64([]byte(storage.TermKey), 7); err != nil {
			t.Fatal(err)
		}
		if n, err := s.GetUint64([]byte(storage.TermKey)); err != nil || n != 7 ||
			time.Since(begun) < time.Second {
			t.Errorf("after %v, the stored term = %d, %v; want 7 after at least 1s of retries",
				time.Since(begun), n, err)
		}
		inner.fails = 1
		if err := s.Set([]byte(storage.VoteCandidateKey), []byte("m1")); err == nil {
			t.Error("Set of a vote succeeded on a failing store, want an error")
		}
		inner.fails = 1 << 30
		done := make(chan error, 1)
		go func() { done <- s.SetUint64([]byte(storage.TermKey), 8) }()
		<-time.After(time.Minute)
		d.Close()
		if err := <-done; err != nil {
			t.Errorf("term write during Close = %v, want nil", err)
		}
		if !errors.Is(d.Damage(), syscall.ENOSPC) {
			t.Errorf("Damage() = %v after the term was not stored, want the member halted", d.Damage())
		}
	})
}

// Installing a snapshot should delete the preceding log. If that fails or is interrupted, stale
// entries remain, and must not block the entries that follow the snapshot.
func TestLogContinuesAfterInstalledSnapshot(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := New(time.Second, slog.New(slog.DiscardHandler), func(time.Duration) bool { return false })
		store, _, snapshots := simdisk.New(1, time.Millisecond).Open()
		l, err := newQuietLog(LogConfig{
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
			t.Errorf("StoreLog after a gap without a snapshot = %v, want ErrCorrupt", err)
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
			t.Errorf("FirstIndex() = %d, want 51", first)
		}
		// A new leader with different entries after the snapshot needs the snapshot's last term.
		var x raft.Log
		if err := l.GetLog(50, &x); err != nil || x.Term != 2 {
			t.Errorf("GetLog(50) = term %d, %v; want term 2", x.Term, err)
		}
		if err := l.GetLog(49, &x); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("GetLog(49) = %v, want ErrLogNotFound", err)
		}
	})
}

// Raft compacts from index 0 if the log was empty when it read the first index.
func TestCompactingEmptyLogSucceeds(t *testing.T) {
	l, err := newQuietLog(LogConfig{
		Disk:  New(time.Minute, slog.New(slog.DiscardHandler), func(time.Duration) bool { return false }),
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
		t.Errorf("LastIndex() = %d, %v; want 0", last, err)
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
	if err := errors.Join(l.StoreLog(&raft.Log{Index: 100, Term: 2}),
		l.GetLog(100, &x)); err != nil || x.Term != 2 {
		t.Errorf("entry 100 after the retry = term %d, %v, want term 2", x.Term, err)
	}
}

func TestLatencySpikeGetsSecondDeadlineIfLaterWriteSucceeds(t *testing.T) {
	for success, want := range map[string]time.Duration{
		"none": time.Second, "write": 2 * time.Second, "probe": 2 * time.Second,
	} {
		faketime.Test(t, func(t *testing.T) {
			d, resume, begun := newDisk(true), make(chan struct{}), time.Now()
			defer close(resume)
			run := func(name string) error {
				if name != success {
					<-resume
				}
				return nil
			}
			d.Probe = func() error { return run("probe") }
			time.AfterFunc(d.Deadline()/2, func() {
				_ = d.Do(OfStable, false, func(*Flight) error { return run("write") })
			})
			err := d.Do(OfLog, true, func(*Flight) error { return run("log") })
			if took := time.Since(begun); err == nil || took != want {
				t.Errorf("success of %s: Do() = %v after %v, want a stall after %v", success, err, took, want)
			}
		})
	}
}
