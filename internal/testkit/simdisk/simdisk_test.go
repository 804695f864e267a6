package simdisk

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func entries(from, to uint64) (ls []*raft.Log) {
	for i := from; i <= to; i++ {
		ls = append(ls, &raft.Log{Index: i, Term: 1, Data: fmt.Append(nil, i)})
	}
	return ls
}

func last(t *testing.T, l raft.LogStore) uint64 {
	t.Helper()
	n, err := l.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestCrashKeepsLosesOrTearsUnsyncedWritesAsRequested(t *testing.T) {
	for tail, want := range map[Tail]func(n uint64) bool{
		TailKept: func(n uint64) bool { return n == 20 },
		TailLost: func(n uint64) bool { return n == 10 },
		TailTorn: func(n uint64) bool { return n >= 10 && n <= 20 },
	} {
		seen := make(map[uint64]bool)
		for seed := range uint64(30) {
			faketime.Test(t, func(t *testing.T) {
				d := New(seed, time.Millisecond)
				log, stable, _ := d.Open()
				if err := log.StoreLogs(entries(1, 10)); err != nil {
					t.Fatal(err)
				}
				if err := stable.SetUint64([]byte("term"), 7); err != nil {
					t.Fatal(err)
				}
				d.Set(Faults{Stall: true})
				done := make(chan error)
				go func() { done <- log.StoreLogs(entries(11, 20)) }()
				synctest.Wait()
				d.Crash(tail)
				if err := <-done; !errors.Is(err, syscall.EIO) {
					t.Errorf("the crashed process's pending write = %v, want EIO", err)
				}
				if err := log.StoreLogs(entries(21, 22)); err != nil {
					t.Errorf("a write after the crash = %v, want nil", err)
				}
				log, stable, _ = d.Open()
				n := last(t, log)
				if seen[n] = true; !want(n) {
					t.Errorf("%v: last index = %d, which that tail does not allow", tail, n)
				}
				if v, err := stable.GetUint64([]byte("term")); err != nil || v != 7 {
					t.Errorf("%v: term = %d, %v; want 7", tail, v, err)
				}
				var l raft.Log
				if err := log.GetLog(n, &l); err != nil || string(l.Data) != fmt.Sprint(n) {
					t.Errorf("GetLog(%d) = %q, %v; want its index as data", n, l.Data, err)
				}
			})
		}
		if (len(seen) > 3) != (tail == TailTorn) {
			t.Errorf("%v: last indexes across seeds = %v, want many only for a torn tail", tail, seen)
		}
	}
}

func TestDiskInjectsErrorsLatencyAndFullDisk(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := New(1, time.Millisecond)
		log, _, snapshots := d.Open()
		d.Set(Faults{FailWrites: 1})
		if err := log.StoreLogs(entries(1, 2)); !errors.Is(err, syscall.EIO) {
			t.Errorf("StoreLogs with FailWrites = %v, want EIO", err)
		}
		start := time.Now()
		d.Set(Faults{Slow: 50 * time.Millisecond})
		if err := log.StoreLogs(entries(1, 2)); err != nil || time.Since(start) != 51*time.Millisecond {
			t.Errorf("a slow write took %v and returned %v, want 51ms and nil", time.Since(start), err)
		}
		d.Set(Faults{Capacity: d.Used() + 10})
		if err := log.StoreLogs(entries(3, 3)); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("StoreLogs on a full disk = %v, want ENOSPC", err)
		}
		sink, err := snapshots.Create(1, 2, 1, raft.Configuration{}, 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := sink.Write(make([]byte, 100)); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("snapshot write on a full disk = %v, want ENOSPC", err)
		}
		if err := sink.Cancel(); err != nil {
			t.Error(err)
		}
		if err := log.StoreLogs(entries(4, 4)); err == nil {
			t.Error("StoreLogs with a gap succeeded, want an error")
		}
		if err := log.DeleteRange(1, 1); err != nil || last(t, log) != 2 {
			t.Errorf("DeleteRange on a full disk = %v with last index %d, want nil and 2", err,
				last(t, log))
		}
		d.Set(Faults{})
		if err := log.StoreLogs(entries(3, 3)); err != nil || last(t, log) != 3 {
			t.Errorf("StoreLogs with free space = %v, want nil and last index 3", err)
		}
		d.Set(Faults{Lies: time.Minute})
		if err := log.StoreLogs(entries(4, 5)); err != nil {
			t.Fatal(err)
		}
		d.Crash(TailLost)
		if log, _, _ = d.Open(); last(t, log) != 3 {
			t.Errorf("last index after a crash with false fsyncs = %d, want 3", last(t, log))
		}
	})
}

func TestSnapshotIsAtomicAcrossCrash(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := New(1, time.Millisecond)
		for i := range uint64(4) {
			_, _, snapshots := d.Open()
			sink, err := snapshots.Create(1, i+1, 1, raft.Configuration{}, 0, nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := fmt.Fprintf(sink, "state %d", i); err != nil {
				t.Fatal(err)
			}
			if i == 2 { // crash before the snapshot is closed
				d.Crash(TailKept)
			}
			if err := sink.Close(); err != nil {
				t.Fatal(err)
			}
		}
		_, _, snapshots := d.Open()
		ms, err := snapshots.List()
		if err != nil || len(ms) != 3 || ms[0].Index != 4 || ms[1].Index != 2 {
			t.Fatalf("List() = %d snapshots, %v: %+v; want indexes 4, 2 and 1", len(ms), err, ms)
		}
		if err := snapshots.(interface{ Remove(string) error }).Remove(ms[1].ID); err != nil {
			t.Fatal(err)
		}
		if ms, err = snapshots.List(); err != nil || len(ms) != 2 || ms[1].Index != 1 {
			t.Fatalf("List() after Remove = %d snapshots, %v: %+v; want indexes 4 and 1", len(ms), err, ms)
		}
		m, r, err := snapshots.Open(ms[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(r); err != nil || string(b) != "state 3" || m.Size != int64(len(b)) {
			t.Errorf("newest snapshot = %q, %v with size %d; want state 3 and its length", b, err, m.Size)
		}
	})
}

// Each repair restores only its own bit, even after a crash.
func TestCorruptionIsRepairedInAnyOrder(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := New(1, time.Millisecond)
		log, _, snapshots := d.Open()
		if err := log.StoreLogs(entries(1, recentEntries+1)); err != nil {
			t.Fatal(err)
		}
		sink, err := snapshots.Create(1, 1, 1, raft.Configuration{}, 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(sink, "state"); err != nil {
			t.Fatal(err)
		}
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
		for _, part := range []Part{NewestSnapshot, AnEntry} {
			read := func() string {
				log, _, snapshots := d.Open()
				if part == AnEntry {
					var l raft.Log
					if err := log.GetLog(1, &l); err != nil {
						t.Fatal(err)
					}
					return string(l.Data)
				}
				_, r, err := snapshots.Open(sink.ID())
				if err != nil {
					t.Fatal(err)
				}
				b, err := io.ReadAll(r)
				if err != nil {
					t.Fatal(err)
				}
				return string(b)
			}
			good := read()
			first, second := d.Spoil(part), d.Spoil(part)
			d.Crash(TailKept)
			first()
			if read() == good {
				t.Errorf("%v: one repair restored both flipped bits", part)
			}
			if second(); read() != good {
				t.Errorf("%v: data after both repairs = %q, want %q", part, read(), good)
			}
		}
	})
}
