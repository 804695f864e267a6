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

// Version history makes a snapshot larger than its estimate, so that replacing it seems to free
// space.
func TestLowDiskSpaceDoesNotRepeatSnapshotOfUnchangedTree(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const reserve, versions = 1 << 20, 32
		space := newFakeFreeSpace()
		c := tunedCluster(t, 1, func(cfg *Config) {
			space.tune(cfg)
			cfg.DiskReserve = reserve
		})
		m := c.members[0]
		m.tier.BeginAt(NewestLevel, &History{
			Room: 8 * reserve, Rules: []HistoryRule{{Prefix: "/a", Versions: versions}},
		})
		c.form()
		m.do(t, 0, create("/a", "", tiers.Persistent))
		value, random := make([]byte, reserve/2/versions), rand.NewChaCha8([32]byte{})
		for range versions {
			random.Read(value) // similar versions would be stored as small deltas
			m.do(t, 0, set("/a", string(value)))
		}

		space.set(reserve*3/4, m.name)
		<-time.After(5 * reclaimInterval)
		if n := m.tier.Metrics().Snapshot.Count; n != 1 {
			t.Errorf("the member took %d snapshots, want 1", n)
		}
	})
}
