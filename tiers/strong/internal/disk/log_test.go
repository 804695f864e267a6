package disk

import (
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// newLeaderLog returns the log of a leader that another voter could replace.
func newLeaderLog(t *testing.T, d *simdisk.Disk) *Log {
	t.Helper()
	store, _, snapshots := d.Open()
	l, err := newQuietLog(LogConfig{
		Disk: newDisk(true), Store: store, Snapshots: snapshots, Leads: func() bool { return true },
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// An append can fail before or after it takes effect, or complete after it was abandoned.
func TestLogHoldsExactlyTheAcknowledgedEntries(t *testing.T) {
	for seed := range uint64(20) {
		faketime.Test(t, func(t *testing.T) {
			r, d := rand.New(rand.NewPCG(seed, 1)), simdisk.New(seed, time.Millisecond)
			l := newLeaderLog(t, d)
			late := l.c.Disk.Deadline() + 10*time.Millisecond
			var terms []uint64 // of the acknowledged entries; each write has its own
			check := func(step uint64, log raft.LogStore, beyond int) {
				t.Helper()
				for i := range len(terms) + beyond {
					var x raft.Log
					switch err := log.GetLog(uint64(i+1), &x); {
					case i >= len(terms) && !errors.Is(err, raft.ErrLogNotFound):
						t.Fatalf("seed %d, step %d: GetLog(%d) = %v, want ErrLogNotFound", seed, step, i+1, err)
					case i < len(terms) && (err != nil || x.Term != terms[i]):
						t.Fatalf("seed %d, step %d: GetLog(%d) = term %d, %v; want term %d",
							seed, step, i+1, x.Term, err, terms[i])
					}
				}
			}
			for step := uint64(1); step <= 40; step++ {
				last := uint64(len(terms))
				if last > 2 && r.IntN(4) == 0 {
					terms = terms[:last-1-r.Uint64N(2)]
					if err := l.DeleteRange(uint64(len(terms))+1, last); err != nil {
						t.Fatal(err)
					}
					check(step, l, 4)
					continue
				}
				faults := []simdisk.Injection{{}, {}, {Err: syscall.EIO}, {Delay: late}}
				fault, done := faults[r.IntN(len(faults))], r.IntN(2) == 0
				d.SetHooks(simdisk.Hooks{Intercept: func(c simdisk.Call) simdisk.Injection {
					if c.Op != simdisk.AppendLog || c.Done != done || c.Entries[0].Term != step {
						return simdisk.Injection{}
					}
					return fault
				}})
				var entries []*raft.Log
				for i := range 1 + r.Uint64N(3) {
					entries = append(entries, &raft.Log{Index: last + 1 + i, Term: step})
				}
				err := l.StoreLogs(entries)
				if (err == nil) != (fault == simdisk.Injection{}) {
					t.Fatalf("seed %d, step %d: StoreLogs with the fault %+v = %v", seed, step, fault, err)
				}
				if err == nil {
					for range entries {
						terms = append(terms, step)
					}
					check(step, l.c.Store, 4)
				}
				check(step, l, 4)
			}
			d.Crash(simdisk.TailLost)
			check(0, newLeaderLog(t, d), 0)
			<-time.After(time.Minute) // lets an abandoned write finish
		})
	}
}

// Entries or votes in a deleted directory would be acknowledged, and then lost in a restart.
func TestMemberStoresNothingWhileFileIsMissing(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d, path := simdisk.New(1, time.Millisecond), filepath.Join(t.TempDir(), "file")
		l := newLeaderLog(t, d)
		_, store, _ := d.Open()
		stable, files := Stable{StableStore: store, Disk: l.c.Disk}, new(deletion.Watch)
		l.c.Disk.Files = files
		files.Require(path)
		files.CheckAll()
		for name, err := range map[string]error{
			"StoreLog": l.StoreLog(&raft.Log{Index: 1, Term: 1}),
			"a vote":   stable.Set([]byte(storage.VoteCandidateKey), []byte("a")),
			"Trouble":  l.c.Disk.Trouble(),
			"Unfit":    l.c.Disk.Unfit(),
		} {
			if !errors.Is(err, deletion.ErrDeleted) {
				t.Errorf("%s = %v, want ErrDeleted", name, err)
			}
		}
		if got := d.Used(); got != 0 {
			t.Errorf("the disk holds %d bytes, want none", got)
		}

		if err := errors.Join(os.WriteFile(path, nil, 0o600), files.CheckAll()); err != nil {
			t.Fatal(err)
		}
		if err := l.c.Disk.Trouble(); err != nil {
			t.Errorf("Trouble() with the file back, before any write = %v, want nil", err)
		}
		if err := l.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
			t.Errorf("StoreLog() with the file back = %v, want nil", err)
		}
	})
}

func TestEntryIsReadAgainIfLogCannotBeReopened(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLeaderLog(t, simdisk.New(1, time.Millisecond))
		if err := l.c.Store.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil { // not cached
			t.Fatal(err)
		}
		l.needsReopen = true
		l.c.Reopen = func() (raft.LogStore, error) { return nil, deletion.ErrDeleted }
		if err := l.retryGet(1, new(raft.Log)); err != nil {
			t.Errorf("retryGet() = %v, want nil", err)
		}
	})
}

func TestUnreadableEntryHaltsMemberOnlyIfSecondReadFails(t *testing.T) {
	for failures, halts := range map[int]bool{1: false, 2: true} {
		faketime.Test(t, func(t *testing.T) {
			l := newLeaderLog(t, simdisk.New(1, time.Millisecond))
			if err := l.c.Store.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil { // not cached
				t.Fatal(err)
			}
			reads := 0
			l.c.Check = func([]byte) error {
				reads++
				if reads <= failures {
					return errors.New("checksum mismatch")
				}
				return nil
			}
			var x raft.Log
			if err := l.GetLog(1, &x); err != nil || IsPlaceholder(&x) != halts {
				t.Errorf("GetLog with %d failures = %+v, %v; want a placeholder: %v", failures, x, err, halts)
			}
			var want error
			if halts {
				want = storage.ErrCorrupt
			}
			if err := l.c.Disk.Trouble(); !errors.Is(err, want) {
				t.Errorf("Trouble() after %d failures = %v, want %v", failures, err, want)
			}
			if err := l.StoreLog(&raft.Log{Index: 2, Term: 1}); !errors.Is(err, want) {
				t.Errorf("StoreLog after %d failures = %v, want %v", failures, err, want)
			}
		})
	}
}

func TestLogReportsConfigurationsAndTruncations(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var committed uint64
		var terms []uint64
		truncations := 0
		store, _, snapshots := simdisk.New(0, 0).Open()
		l, err := newQuietLog(LogConfig{
			Disk: newDisk(true), Store: store, Snapshots: snapshots, Leads: func() bool { return false },
			Committed:  func() uint64 { return committed },
			Configured: func(term uint64, _ raft.Configuration) { terms = append(terms, term) },
			Truncated:  func() { truncations++ },
		})
		if err != nil {
			t.Fatal(err)
		}
		configuration := raft.EncodeConfiguration(raft.Configuration{})
		err = l.StoreLogs([]*raft.Log{
			{Index: 1, Term: 3, Type: raft.LogConfiguration, Data: configuration},
			{Index: 2, Term: 4, Type: raft.LogNoop},
			{Index: 3, Term: 5, Type: raft.LogConfiguration, Data: configuration},
		})
		if want := []uint64{3, 5}; err != nil || !slices.Equal(terms, want) {
			t.Errorf("StoreLogs = %v and reported the terms %v, want %v", err, terms, want)
		}
		committed = 2
		if err := l.DeleteRange(committed+1, committed+1); err != nil || truncations != 1 {
			t.Errorf("DeleteRange = %v and reported %d truncations, want 1", err, truncations)
		}
	})
}

// newQuietLog is NewLog with functions that do nothing for those that c leaves out.
func newQuietLog(c LogConfig) (*Log, error) {
	c.Check = func([]byte) error { return nil }
	c.Applied = func() uint64 { return math.MaxUint64 }
	c.Ahead, c.Stored = func([]*raft.Log) {}, func(uint64) {}
	c.Grew, c.Took = func(int) {}, func(time.Duration) {}
	if c.Committed == nil {
		c.Committed = func() uint64 { return 0 }
	}
	if c.Configured == nil {
		c.Configured = func(uint64, raft.Configuration) {}
	}
	if c.Truncated == nil {
		c.Truncated = func() {}
	}
	return NewLog(c)
}
