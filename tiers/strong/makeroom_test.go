package strong

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// used is what the files below dir take.
func used(dir string) (n uint64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // it may be removed meanwhile
		}
		if i, err := d.Info(); err == nil {
			n += uint64(i.Size())
		}
		return nil
	})
	return n
}

// A disk that is full of znodes takes writes again when nine of ten are deleted, and the next start
// finds what is left.
func TestDeletesMakeRoom(t *testing.T) {
	longtest.Require(t)
	const size, value = 240 << 20, 1 << 20
	dir := t.TempDir()
	open := func() *Tier {
		port, err := peernet.Open(peernet.System(), "127.0.0.1:0", peernet.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { port.Close() })
		free := func() (uint64, uint64, error) { return size - min(size, used(dir)), size, nil }
		cfg := onDisk(dir, port)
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
	// do tries for as long as room may still be made.
	do := func(op tiers.Op, patience time.Duration) error {
		for end := time.Now().Add(patience); ; <-time.After(50 * time.Millisecond) {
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
	if left := size - used(dir); count*value > size*9/10 || left < 8<<20 {
		t.Errorf("%d znodes were taken, and %d MiB are left", count, left>>20)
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
