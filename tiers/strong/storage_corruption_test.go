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

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// stateFile is the file of a snapshot that holds the tree.
const stateFile = "state.bin"

const lastData = "the last write before the end"

// killedMemberDir returns the data directory of a member that was killed just after its last write.
// It has 30 znodes, the last of which holds lastData, and snapshots taken after the 10th and the
// 20th. The log is compacted up to the first snapshot.
func killedMemberDir(t *testing.T) string {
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
	copyFile("stable.db") // the copy does not record the last write
	write("/last", lastData)
	for name := range hashFiles(t, running) {
		if name != "stable.db" {
			copyFile(name)
		}
	}
	return dir
}

// hashFiles returns the SHA-256 hash of each file under dir, by relative path.
func hashFiles(t *testing.T, dir string) map[string][32]byte {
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

// lastMatch returns the lexically last file that matches pattern.
func lastMatch(t *testing.T, dir, pattern string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(names) == 0 {
		t.Fatalf("Glob(%s) found no file, want at least one (error: %v)", pattern, err)
	}
	return names[len(names)-1]
}

func flipBit(t *testing.T, path string, where func([]byte) int) {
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

func removeFile(t *testing.T, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

// Open rejects a corrupt or missing file, names it and changes nothing. Recover salvages the
// remaining data.
func TestCorruptFilesAreRejectedAndRecovered(t *testing.T) {
	whole := killedMemberDir(t)
	middle := func(b []byte) int { return len(b) / 2 }
	for _, test := range []struct {
		name     string
		damage   func(t *testing.T, dir string)
		wantText string
		kept     int // recoverable znodes out of 30, or -1 if Recover must fail
	}{
		{
			"no stable store",
			func(t *testing.T, dir string) { removeFile(t, filepath.Join(dir, "stable.db")) },
			"stable.db", 30,
		},
		{
			"no log metadata",
			func(t *testing.T, dir string) { removeFile(t, filepath.Join(dir, "log/wal-meta.db")) },
			"wal-meta.db", 30,
		},
		{
			"no log", func(t *testing.T, dir string) { removeFile(t, filepath.Join(dir, "log")) },
			"wal-meta.db", 20,
		},
		{
			"no segment", func(t *testing.T,
				dir string) {
				removeFile(t, lastMatch(t, dir, "log/*.wal"))
			},
			".wal", 20,
		},
		{"flipped bit in the last write", func(t *testing.T, dir string) {
			flipBit(
				t, lastMatch(t, dir, "log/*.wal"),
				func(b []byte) int { return bytes.LastIndex(b, []byte(lastData)) },
			)
		}, ".wal", 29},
		{
			"no snapshots",
			func(t *testing.T, dir string) { removeFile(t, filepath.Join(dir, "snapshots")) },
			"snapshots", -1,
		},
		{"flipped bit in both snapshots", func(t *testing.T, dir string) {
			flipBit(t, lastMatch(t, dir, "snapshots/*/"+stateFile), middle)
			removeFile(t, filepath.Dir(lastMatch(t, dir, "snapshots/*/"+stateFile))+"/meta.json")
			older, err := filepath.Glob(filepath.Join(dir, "snapshots/*/"+stateFile))
			if err != nil {
				t.Fatal(err)
			}
			flipBit(t, older[0], middle)
		}, stateFile, -1},
	} {
		if longtest.Level1() && !strings.HasPrefix(test.name, "flipped bit") {
			continue
		}
		t.Run(test.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "strong")
			if err := os.CopyFS(dir, os.DirFS(whole)); err != nil {
				t.Fatal(err)
			}
			test.damage(t, dir)
			before := hashFiles(t, dir)
			for range 2 {
				_, err := tryOnDisk(t, dir)
				if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), test.wantText) ||
					!strings.Contains(err.Error(), "strata recover") {
					t.Fatalf("Open = %v, want ErrCorrupt that names %s and the remedy",
						err, test.wantText)
				}
			}
			a := Alone{
				Name: "alone", Address: "127.0.0.1:1", Time: time.Now(), Logger: testLogger(),
			}
			left, _, err := Recover(dir, a, true)
			if after := hashFiles(t, dir); !maps.Equal(after, before) {
				t.Errorf("file hashes = %v, want unchanged %v", after, before)
			}
			if test.kept < 0 {
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("dry run of Recover = %v, want ErrCorrupt", err)
				}
				return
			}
			if err != nil || len(left.Damage) == 0 {
				t.Fatalf("dry run of Recover = %+v, %v; want a report of the corruption", left, err)
			}
			done, _, err := Recover(dir, a, false)
			if err != nil {
				t.Fatal(err)
			}
			if kept := hashFiles(t, done.Kept); !maps.Equal(kept, before) {
				t.Errorf("hashes of the preserved files = %v, want %v", kept, before)
			}
			tier := openOnDisk(t, dir)
			if err := tier.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
			if n := tier.tree.Stats().Znodes; n != test.kept+4 {
				t.Errorf("recovered %d znodes, want %d; corruption: %v",
					n-4, test.kept, left.Damage)
			}
			if _, start, _ := tier.Number(); start < 2 {
				t.Errorf("incarnation after Recover = %d, want at least 2", start)
			}
		})
	}
}

func TestLastWriteSurvivesKill(t *testing.T) {
	dir := killedMemberDir(t)
	tier := openOnDisk(t, dir)
	if err := tier.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	v, err := tier.Read(t.Context(), tiers.Query{Path: "/last", Want: tiers.WantData})
	if err != nil || string(v.Data) != lastData {
		t.Errorf("Read(/last) = %q, %v; want %q", v.Data, err, lastData)
	}
}
