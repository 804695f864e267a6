package strong

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// dirSize returns the total size of the files under dir.
func dirSize(dir string) (n uint64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // the file may have been removed concurrently
		}
		if i, err := d.Info(); err == nil {
			n += uint64(i.Size())
		}
		return nil
	})
	return n
}

// A full disk accepts writes again after 90% of the znodes are deleted, and the rest survive a
// restart.
func TestDeletesReclaimDiskSpace(t *testing.T) {
	longtest.Require(t)
	const size, value = 240 << 20, 1 << 20
	dir := t.TempDir()
	open := func() *Tier {
		port, err := peernet.Open(peernet.System(), "127.0.0.1:0", peernet.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { port.Close() })
		free := func() (uint64, uint64, error) { return size - min(size, dirSize(dir)), size, nil }
		cfg := singleMemberConfig(dir, port)
		cfg.Space = free
		m, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { m.Close() })
		return m
	}
	m := open()
	if err := m.Bootstrap(
		[]Server{{Name: m.cfg.Name, Address: m.cfg.Advertise, Voter: true}},
	); err != nil {
		t.Fatal(err)
	}
	if err := m.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	// do retries op while the disk is full, up to the timeout.
	do := func(op tiers.Op, timeout time.Duration) error {
		for end := time.Now().Add(timeout); ; <-time.After(50 * time.Millisecond) {
			_, err := tiers.Do(t.Context(), m, tiers.Txn{Ops: []tiers.Op{op}})
			if !errors.Is(err, tiers.ErrNoSpace) || time.Now().After(end) {
				return err
			}
		}
	}
	count := 0
	for ; count*value < size; count++ {
		if err := do(
			create(fmt.Sprintf("/n%d", count), string(make([]byte, value)), tiers.Persistent),
			4*reclaimInterval,
		); err != nil {
			if !errors.Is(err, tiers.ErrNoSpace) {
				t.Fatal(err)
			}
			break
		}
	}
	if left := size - dirSize(dir); count*value > size*9/10 || left < 8<<20 {
		t.Errorf("accepted %d znodes with %d MiB left, want at most 90%% of the disk used and 8 MiB left",
			count, left>>20)
	}
	for i := range count * 9 / 10 {
		if err := do(
			tiers.Op{Kind: tiers.OpDelete, Path: fmt.Sprintf("/n%d", i), Version: tiers.AnyVersion},
			0,
		); err != nil {
			t.Fatalf("delete %d of %d: %v", i, count, err)
		}
	}
	if err := do(create("/after", "", tiers.Persistent), 30*time.Second); err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = open()
	if err := m.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, want := m.tree.Stats().Znodes, count-count*9/10+1; got < want {
		t.Errorf("%d znodes are left, want %d", got, want)
	}
}

const historyTestReserve = 1 << 20

// memberWithHistory returns a single member whose znode /a has a history of the given size.
func memberWithHistory(t *testing.T, bytes int) (*member, *fakeFreeSpace) {
	const versions = 32
	space := newFakeFreeSpace()
	c := tunedCluster(t, 1, func(cfg *Config) {
		space.tune(cfg)
		cfg.DiskReserve = historyTestReserve
	})
	m := c.members[0]
	m.tier.BeginAt(NewestLevel, &History{
		Room: 8 * historyTestReserve, Rules: []HistoryRule{{Prefix: "/a", Versions: versions}},
	})
	c.form()
	m.do(t, 0, create("/a", "", tiers.Persistent))
	value, random := make([]byte, bytes/versions), rand.NewChaCha8([32]byte{})
	for range 2 * versions { // the log is twice as large as the history
		random.Read(value) // similar versions would be stored as small deltas
		m.do(t, 0, set("/a", string(value)))
	}
	return m, space
}

// The first snapshot frees the log. Another one would free almost nothing, because it would contain
// the same histories.
func TestLowDiskSpaceDoesNotRepeatSnapshotOfLargeHistories(t *testing.T) {
	for name, deletes := range map[string]int{"idle": 0, "busy": 10} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				m, space := memberWithHistory(t, historyTestReserve/2)
				for i := range deletes {
					m.do(t, 0, create(fmt.Sprint("/n", i), "", tiers.Persistent))
				}

				space.set(historyTestReserve*3/4, m.name)
				for i := range deletes { // a nearly full disk accepts only deletes
					<-time.After(reclaimInterval)
					m.do(t, 0, tiers.Op{Kind: tiers.OpDelete, Path: fmt.Sprint("/n", i)})
				}
				<-time.After(5 * reclaimInterval)
				if n := m.tier.Metrics().Snapshot.Count; n != 1 {
					t.Errorf("the member took %d snapshots, want 1", n)
				}
			})
		})
	}
}

func TestHistoriesDoNotMakeSpaceCheckRejectSnapshot(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		m, space := memberWithHistory(t, historyTestReserve/2)
		space.set(historyTestReserve*5/4, m.name)
		<-time.After(reclaimInterval)
		if err := m.tier.raft.Snapshot().Error(); err != nil {
			t.Errorf("snapshot that fits on the disk: %v", err)
		}
	})
}
