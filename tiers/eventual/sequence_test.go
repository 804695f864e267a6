package eventual

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// withMemberNumbers assigns sequence number N to member mN.
func withMemberNumbers(cfg *Config) {
	n := uint32(cfg.Name[1] - '0')
	cfg.Number = func() (uint32, bool) { return n, true }
}

// createSequential creates a sequential znode on m and returns its path.
func (m *member) createSequential(
	t *testing.T, s tiers.SessionID, path string, mode tiers.CreateMode,
) string {
	t.Helper()
	r, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Session: s, Ops: []tiers.Op{create(path, mode)}})
	if err != nil {
		t.Fatalf("%s: create %s = %v, want nil", m.name, path, err)
	}
	if r.Results[0].Stat.Ctime == 0 {
		t.Errorf("create of %s returned a zero Ctime", r.Results[0].Path)
	}
	return r.Results[0].Path
}

func TestSequenceNumbersAreUniqueAcrossMembers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, withMemberNumbers)
		m := c.members
		m[0].do(t, 0, create("/services/q", tiers.Persistent))
		c.until("the parent reaches all members", func() bool {
			return m[1].has(t, "/services/q") && m[2].has(t, "/services/q")
		})
		for i, want := range []string{"a-0000000001", "a-0000001001", "b-0000002001", "0000003001"} {
			path := "/services/q/" + strings.TrimRight(want, "0123456789")
			if got := m[0].createSequential(t, 0, path,
				tiers.PersistentSequential); got != "/services/q/"+want {
				t.Errorf("%d: created %s, want %s", i, got, want)
			}
		}
		if got := m[0].createSequential(t, 0, "/services/",
			tiers.PersistentSequential); got != "/services/0000000001" {
			t.Errorf("first path under another parent = %s, want /services/0000000001", got)
		}
		m[2].do(t, 9, open(20*time.Second))
		defer m[2].keepAlive(9)()
		m[2].do(t, 0, create("/services/q/e-0000004003", tiers.Persistent)) // the name that would be next
		if got := m[2].createSequential(t, 9, "/services/q/e-",
			tiers.EphemeralSequential); got != "/services/q/e-0000005003" {
			t.Errorf("created %s, want e-0000005003 (skipping the existing name)", got)
		}
		seen := make(map[string]bool)
		for i := range 300 {
			got := m[i%3].createSequential(t, 0, "/services/q/n-", tiers.PersistentSequential)
			if seen[got] {
				t.Fatalf("%s was assigned twice", got)
			}
			seen[got] = true
		}
		_, err := tiers.Do(t.Context(), m[0].tier,
			tiers.Txn{Ops: []tiers.Op{create("/services/none/x-", tiers.PersistentSequential)}})
		if !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("create under a missing parent = %v, want ErrNoNode", err)
		}
	})
}

// A number is never reused after a restart, even if its znode was deleted.
func TestSequenceNumbersAreNotReusedAfterRestart(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c := newCluster(t, 1, withMemberNumbers, func(cfg *Config) { cfg.Dir = dir })
		m := c.members[0]
		m.do(t, 0, create("/services/q", tiers.Persistent))
		var given []string
		for start := range 4 {
			for range 3 + start*countBlock/2 {
				path := m.createSequential(t, 0, "/services/q/", tiers.PersistentSequential)
				given = append(given, path)
				m.do(t, 0, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
			}
			c.until("the records are on disk", func() bool {
				m.tier.disk.mu.Lock()
				defer m.tier.disk.mu.Unlock()
				return len(m.tier.disk.queue) == 0
			})
			c.stop(m)
			c.start(m)
		}
		if !slices.IsSorted(given) || len(slices.Compact(slices.Clone(given))) != len(given) {
			t.Errorf("assigned paths = %v, want strictly increasing", given)
		}
	})
}

func TestSequenceFileIsReloadedAndCorruptionDetected(t *testing.T) {
	dir := t.TempDir()
	s, err := openSequences(atomicfile.FS{}, dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.reserve("/q", 0); err != nil {
		t.Fatal(err)
	}
	for _, live := range []bool{true, false} {
		again, err := openSequences(atomicfile.FS{}, dir, func(string) bool { return live })
		if err != nil {
			t.Fatal(err)
		}
		if got := again.reserved["/q"]; got != countBlock {
			t.Errorf("reservation with live = %v is %d, want %d", live, got, countBlock)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, sequencesFile), []byte(`{"/q":`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := openSequences(atomicfile.FS{}, dir, nil); !errors.Is(err, ErrCorrupt) {
		t.Errorf("openSequences(truncated file) = %v, want ErrCorrupt", err)
	}
	if err := Check(dir, testLogger()); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Check() = %v, want ErrCorrupt", err)
	}
}

func TestSequenceFileLimitsDeletedParentsWithoutLoweringCounters(t *testing.T) {
	const parents = maxDeletedParents + 500
	for _, lowest := range []uint32{1, halfCount + 1} {
		dir := t.TempDir()
		s, err := openSequences(atomicfile.FS{}, dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint32(parents) {
			s.reserved[fmt.Sprint("/", i)] = lowest + i
		}
		for range 2 { // the second restart loads the reservation for all parents
			if err := s.save(); err != nil {
				t.Fatal(err)
			}
			if s, err = openSequences(atomicfile.FS{}, dir, func(string) bool { return false }); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := len(s.reserved), maxDeletedParents+1; got != want {
			t.Errorf("loaded %d reservations, want %d", got, want)
		}
		for i := range uint32(parents) {
			parent := fmt.Sprint("/", i)
			s.start(parent, new(znode))
			if got, want := s.next[parent], min(lowest+i, halfCount); got < want {
				t.Fatalf("counter of %s = %d, want at least %d", parent, got, want)
			}
		}
		s.start("/new", new(znode))
		if got, want := s.next["/new"], min(lowest+499, halfCount); got != want {
			t.Errorf("counter of a new parent = %d, want %d", got, want)
		}
	}
}

func TestSequentialCreateWorksWithAnyMemberNumber(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var number uint32
		c := newCluster(t, 1, func(cfg *Config) {
			cfg.Number = func() (uint32, bool) { return number, number != 0 }
		})
		txn := tiers.Txn{Ops: []tiers.Op{create("/services/x-", tiers.PersistentSequential)}}
		if _, err := tiers.Do(t.Context(), c.members[0].tier, txn); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("create without a number = %v, want %v", err, tiers.ErrUnavailable)
		}
		for _, x := range []struct{ number, suffix uint32 }{
			{999, 999}, {1000, 20_000_000}, {32_768, 640_000_768}, {math.MaxUint32, 640_001_295},
			{107_001, 640_002_001}, // starts far from the wrap
		} {
			number = x.number
			r, err := tiers.Do(t.Context(), c.members[0].tier, txn)
			if want := fmt.Sprintf("/services/x-%010d", x.suffix); err != nil || r.Results[0].Path != want {
				t.Errorf("create at member %d = %+v, %v, want %s", number, r.Results, err, want)
			}
		}
	})
}
