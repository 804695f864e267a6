package strong

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

// openOnDisk opens one member on the system's network and the stores in dir.
func openOnDisk(t *testing.T, dir string) *Tier {
	t.Helper()
	tier, err := tryOnDisk(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	return tier
}

// newOnDisk is a new cluster of one, which serves.
func newOnDisk(t *testing.T, dir string) *Tier {
	t.Helper()
	tier := openOnDisk(t, dir)
	if err := tier.Bootstrap(
		[]Server{{Name: "alone", Address: tier.cfg.Advertise, Voter: true}},
	); err != nil {
		t.Fatal(err)
	}
	if err := tier.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	return tier
}

// onDisk is a member alone on a real disk, which is slow where much else runs, and does not hang.
func onDisk(dir string, port *peernet.Port) Config {
	return Config{
		Name: "alone", Dir: dir, Port: port, Logger: testLogger(),
		DiskDeadline: time.Minute, Patience: time.Minute,
	}
}

func tryOnDisk(t *testing.T, dir string) (*Tier, error) {
	t.Helper()
	port, err := peernet.Open(peernet.System(), "127.0.0.1:0", peernet.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := port.Close(); err != nil {
			t.Error(err)
		}
	})
	tier, err := Open(onDisk(dir, port))
	if err == nil {
		t.Cleanup(func() {
			if err := tier.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	return tier, err
}

func TestRestartFromDisk(t *testing.T) {
	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var before uint32 // the last start's number; that of the first is left to chance
	for start := uint32(1); start <= 3; start++ {
		tier := openOnDisk(t, dir)
		fresh, err := tier.Fresh()
		if err != nil || fresh != (start == 1) {
			t.Fatalf("start %d: fresh is %v, %v", start, fresh, err)
		}
		if fresh {
			if err := tier.Bootstrap(
				[]Server{{Name: "alone", Address: tier.cfg.Advertise, Voter: true}},
			); err != nil {
				t.Fatal(err)
			}
		}
		if err := tier.Wait(ctx); err != nil {
			t.Fatal(err)
		}
		n, inc, _ := tier.Number()
		if n != 1 || inc == 0 || start > 1 && inc != before+1 {
			t.Errorf("start %d: number %d, incarnation %d after %d", start, n, inc, before)
		}
		before = inc
		var last *tiers.Pending
		for i := range 1000 {
			last = tier.Submit(
				ctx,
				tiers.Txn{
					Ops: []tiers.Op{create(fmt.Sprintf("/%d-%d", start, i), "x", tiers.Persistent)},
				},
			)
		}
		if _, err := last.Wait(ctx); err != nil {
			t.Fatal(err)
		}
		v, err := tier.Read(ctx, tiers.Query{Path: "/", Want: tiers.WantChildren})
		if err != nil || len(v.Children) != int(start)*1000+1 {
			t.Errorf("start %d: %d children, %v", start, len(v.Children), err)
		}
		if start == 2 {
			takeSnapshot(t, tier)
		}
		if err := tier.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// takeSnapshot takes one at the leader. Raft refuses while the configuration, which each leader
// puts into the log once more, is not applied.
func takeSnapshot(t *testing.T, leader *Tier) {
	t.Helper()
	if err := leader.members.recommitConfig(); err != nil {
		t.Fatal(err)
	}
	if _, err := leader.Read(t.Context(), tiers.Query{Path: "/"}); err != nil {
		t.Fatal(err)
	}
	if err := leader.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
}

// When the newest snapshot is damaged, a start takes the one before if the log leads on from there,
// and refuses if it does not.
func TestDamagedSnapshot(t *testing.T) {
	for _, trailing := range []uint64{1000, 1} {
		t.Run(fmt.Sprintf("%d entries kept", trailing), func(t *testing.T) {
			dir := t.TempDir()
			tier := newOnDisk(t, dir)
			tier.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = trailing })
			const znodes = 30
			for i := range znodes {
				if _, err := tiers.Do(
					t.Context(), tier,
					tiers.Txn{
						Ops: []tiers.Op{
							{
								Kind: tiers.OpCreate, Path: fmt.Sprintf("/n%d", i),
								ACL: tiers.OpenACL,
							},
						},
					},
				); err != nil {
					t.Fatal(err)
				}
				if i%10 == 9 {
					takeSnapshot(t, tier)
				}
			}
			if err := tier.Close(); err != nil {
				t.Fatal(err)
			}
			states, err := filepath.Glob(filepath.Join(dir, "snapshots", "*", stateFile))
			if err != nil || len(states) != disk.SnapshotsKept {
				t.Fatalf("%v, %v", states, err)
			}
			newest := states[len(states)-1]
			b, err := os.ReadFile(newest)
			if err != nil {
				t.Fatal(err)
			}
			b[len(b)/2] ^= 1
			if err := os.WriteFile(newest, b, 0o600); err != nil {
				t.Fatal(err)
			}
			again, err := tryOnDisk(t, dir)
			if trailing == 1 {
				if !errors.Is(err, ErrCorrupt) ||
					!strings.Contains(err.Error(), "empty data directory and --join") {
					t.Errorf("%v; want ErrCorrupt, and what to do", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := again.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
			if n := again.tree.Stats().Znodes; n != znodes+4 {
				t.Errorf("%d znodes", n)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			// Members that lag must not get the damaged one.
			for again.Figures().Snapshot.Count == 0 {
				if ctx.Err() != nil {
					t.Fatal("no other snapshot was taken")
				}
				<-time.After(time.Millisecond) // the snapshot needs a processor, too
			}
		})
	}
}

func TestDamagedStableStore(t *testing.T) {
	longtest.Require(t)
	dir := t.TempDir()
	tier := newOnDisk(t, dir)
	if err := tier.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "stable.db")
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	// open opens a damaged copy: what can't be opened again in one process, as a fault has left it
	// locked, lies elsewhere.
	open := func(b []byte) error {
		t.Helper()
		cfg := Config{Dir: filepath.Join(t.TempDir(), "copy"), Logger: testLogger()}
		if err := os.CopyFS(cfg.Dir, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(cfg.Dir, "stable.db"), b, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := openStores(&cfg)
		if err == nil {
			err = s.close()
		}
		return err
	}
	if err := open(whole); err != nil {
		t.Fatalf("the whole one: %v", err)
	}
	page := os.Getpagesize()
	refused := 0
	for at := 0; at < len(whole); at += page / 4 {
		bad := bytes.Clone(whole)
		for i := range 64 {
			bad[at+i] ^= 0x55
		}
		if err := open(bad); err != nil {
			refused++
			if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "stable.db") {
				t.Errorf("with other bytes at %d: %v; want ErrCorrupt that names the file", at, err)
			}
		}
	}
	if refused == 0 {
		t.Error("damage was never noticed")
	}
	both := bytes.Clone(whole)
	clear(both[:2*page])
	for _, bad := range [][]byte{both, []byte("no database"), whole[:3*page]} {
		if err := open(bad); !errors.Is(err, ErrCorrupt) ||
			!strings.Contains(err.Error(), "empty data directory and --join") {
			t.Errorf("%d bytes: %v; want ErrCorrupt, and what to do", len(bad), err)
		}
	}
}
