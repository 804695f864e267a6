package strong

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
)

// stateFile is what a snapshot keeps the tree in.
const stateFile = "state.bin"

const lastData = "the last write before the end"

// oldMember makes the directory of a member that was killed right after its last write: 30 znodes,
// the last of them with lastData, and two snapshots, after the 10th and the 20th. The log has all
// entries behind the first snapshot, but not those before.
func oldMember(t *testing.T) string {
	t.Helper()
	running, dir := t.TempDir(), filepath.Join(t.TempDir(), "strong")
	tier := newOnDisk(t, running)
	write := func(name, data string) {
		t.Helper()
		if _, err := tiers.Do(
			t.Context(), tier, tiers.Txn{Ops: []tiers.Op{create(name, data, tiers.Persistent)}},
		); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 29 {
		write(fmt.Sprintf("/n%d", i), "x")
		if i == 9 || i == 19 {
			tier.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = uint64(i + 1 - 9) })
			takeSnapshot(t, tier)
		}
	}
	tier.recorder.record()
	copyFile := func(name string) {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(running, name))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	copyFile("stable.db") // it does not hear of the last write
	write("/last", lastData)
	for name := range sums(t, running) {
		if name != "stable.db" {
			copyFile(name)
		}
	}
	return dir
}

// sums are of all files below dir, by their names from there.
func sums(t *testing.T, dir string) map[string][32]byte {
	t.Helper()
	all := make(map[string][32]byte)
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		name, _ := filepath.Rel(dir, path)
		all[name] = sha256.Sum256(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// newest is the last one that matches, by its name.
func newest(t *testing.T, dir, pattern string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(names) == 0 {
		t.Fatalf("no %s: %v", pattern, err)
	}
	return names[len(names)-1]
}

func flip(t *testing.T, path string, where func([]byte) int) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[where(b)] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func lose(t *testing.T, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

// A start refuses what is damaged or gone, names it, and changes nothing. Recover goes on from the
// rest.
func TestDamagedFilesAreRefusedAndRecovered(t *testing.T) {
	whole := oldMember(t)
	middle := func(b []byte) int { return len(b) / 2 }
	for _, test := range []struct {
		name   string
		damage func(t *testing.T, dir string)
		says   string
		kept   int // znodes of 30; -1: nothing can be recovered
	}{
		{
			"no stable store",
			func(t *testing.T, dir string) { lose(t, filepath.Join(dir, "stable.db")) },
			"stable.db", 30,
		},
		{
			"no metadata of the log",
			func(t *testing.T, dir string) { lose(t, filepath.Join(dir, "log/wal-meta.db")) },
			"wal-meta.db", 30,
		},
		{
			"no log", func(t *testing.T, dir string) { lose(t, filepath.Join(dir, "log")) },
			"wal-meta.db", 20,
		},
		{
			"no segment", func(t *testing.T, dir string) { lose(t, newest(t, dir, "log/*.wal")) },
			".wal", 20,
		},
		{"a bit in the last write", func(t *testing.T, dir string) {
			flip(
				t, newest(t, dir, "log/*.wal"),
				func(b []byte) int { return bytes.LastIndex(b, []byte(lastData)) },
			)
		}, ".wal", 29},
		{
			"no snapshots",
			func(t *testing.T, dir string) { lose(t, filepath.Join(dir, "snapshots")) },
			"snapshots", -1,
		},
		{"a bit in both snapshots", func(t *testing.T, dir string) {
			flip(t, newest(t, dir, "snapshots/*/"+stateFile), middle)
			lose(t, filepath.Dir(newest(t, dir, "snapshots/*/"+stateFile))+"/meta.json")
			older, err := filepath.Glob(filepath.Join(dir, "snapshots/*/"+stateFile))
			if err != nil {
				t.Fatal(err)
			}
			flip(t, older[0], middle)
		}, stateFile, -1},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "strong")
			if err := os.CopyFS(dir, os.DirFS(whole)); err != nil {
				t.Fatal(err)
			}
			test.damage(t, dir)
			before := sums(t, dir)
			for range 2 {
				_, err := tryOnDisk(t, dir)
				if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), test.says) ||
					!strings.Contains(err.Error(), "strata recover") {
					t.Fatalf("%v; want ErrCorrupt that names %s, and what to do", err, test.says)
				}
			}
			a := Alone{
				Name: "alone", Address: "127.0.0.1:1", Time: time.Now(), Logger: testLogger(),
			}
			left, _, err := Recover(dir, a, true)
			if after := sums(t, dir); !maps.Equal(after, before) {
				t.Errorf("files were changed: %v, before %v", after, before)
			}
			if test.kept < 0 {
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("%v; want ErrCorrupt", err)
				}
				return
			}
			if err != nil || len(left.Damage) == 0 {
				t.Fatalf("%+v, %v", left, err)
			}
			done, _, err := Recover(dir, a, false)
			if err != nil {
				t.Fatal(err)
			}
			if kept := sums(t, done.Kept); !maps.Equal(kept, before) {
				t.Errorf("the old files are not kept: %v", kept)
			}
			tier := openOnDisk(t, dir)
			if err := tier.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
			if n := tier.tree.Stats().Znodes; n != test.kept+4 {
				t.Errorf("%d znodes are there, want %d; damage: %v", n-4, test.kept, left.Damage)
			}
			if _, start, _ := tier.Number(); start < 2 {
				t.Errorf("starts are counted anew: %d", start)
			}
		})
	}
}

// The last write is there when the member was killed right behind it, and one that was cut short is
// not missed.
func TestTheLastWriteBeforeTheEnd(t *testing.T) {
	dir := oldMember(t)
	tier := openOnDisk(t, dir)
	if err := tier.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	v, err := tier.Read(t.Context(), tiers.Query{Path: "/last", Want: tiers.WantData})
	if err != nil || string(v.Data) != lastData {
		t.Errorf("%q, %v", v.Data, err)
	}
}
