package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fillDirectory stores term 2, snapshots at the indexes 4 and 6, and the entries 5 to 10 in three
// segments: 4 to 6 (compacted), 7 to 9 (truncated after 8), and 9 and 10 of the next term.
func fillDirectory(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := openOnce(t, Options{Dir: dir, SegmentSize: 4 << 10}, func(s *Stores) error {
		return errors.Join(
			s.Stable.SetUint64([]byte(TermKey), 2), storeSnapshot(s, 4), storeSnapshot(s, 6),
			appendEntries(s, 4, 6, 1), appendEntries(s, 7, 9, 1), s.Log.DeleteRange(9, 9),
			s.Log.DeleteRange(4, 4), appendEntries(s, 9, 10, 2),
		)
	}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Open must refuse a directory that has lost acknowledged data, and Salvage must find the rest.
func TestDamagedDirectoryIsOpenedOnlyIfCompleteAndAlwaysSalvaged(t *testing.T) {
	const all = "5/1 6/1 7/1 8/1 9/2 10/2"
	cut := func(size int64) func(string) error {
		return func(path string) error { return os.Truncate(path, size) }
	}
	original := fillDirectory(t)
	for name, c := range map[string]struct {
		pattern  string
		damage   func(path string) error
		opens    uint64 // the newest snapshot after Open, or 0 if it must fail
		entries  string // that Salvage finds from index 5
		reported bool   // as damage by Salvage
	}{
		"intact":                   {stableFile, func(string) error { return nil }, 6, all, false},
		"no stable store":          {stableFile, os.Remove, 0, all, true},
		"no list of segments":      {"log/" + metaFile, os.Remove, 0, all, true},
		"no middle segment":        {"log/*07-*.wal", os.Remove, 0, "5/1 6/1", true},
		"middle segment cut short": {"log/*07-*.wal", cut(2000), 0, "5/1 6/1", true},
		"no last segment":          {"log/*09-*.wal", os.Remove, 0, "5/1 6/1 7/1 8/1", true},
		"last segment cut short":   {"log/*09-*.wal", cut(2000), 0, "5/1 6/1 7/1 8/1", true},
		"newest snapshot unlisted": {"snapshots/1-6-*/" + snapshotMeta, cut(9), 4, all, true},
		"no snapshots":             {"snapshots/*", os.RemoveAll, 0, all, false},
		"all snapshots cut short":  {"snapshots/*/" + stateFile, cut(9), 0, all, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			err := os.CopyFS(dir, os.DirFS(original))
			paths, _ := filepath.Glob(filepath.Join(dir, c.pattern))
			for _, path := range paths {
				err = errors.Join(err, c.damage(path))
			}
			left, salvageErr := Salvage(dir)
			if err := errors.Join(err, salvageErr); err != nil || len(paths) == 0 {
				t.Fatalf("damaging %v and salvaging the rest = %v, want success", paths, err)
			}
			var entries []string
			for entry, err := range left.Entries(5) {
				if err != nil {
					t.Fatalf("Entries after %v = %v, want success", entries, err)
				}
				entries = append(entries, fmt.Sprintf("%d/%d", entry.Index, entry.Term))
			}
			if got := strings.Join(entries, " "); got != c.entries {
				t.Errorf("salvaged entries = %s, want %s", got, c.entries)
			}
			if got := len(left.Damage) > 0; got != c.reported {
				t.Errorf("Damage = %q, want some: %v", left.Damage, c.reported)
			}
			var state raftState
			err = openOnce(t, Options{Dir: dir, Check: checkSnapshotData}, func(s *Stores) (err error) {
				state, err = readRaftState(s)
				return err
			})
			want := raftState{Term: 2, Snapshot: c.opens, Entries: all + " "}
			switch {
			case c.opens == 0 && !errors.Is(err, ErrCorrupt):
				t.Errorf("Open = %v, want ErrCorrupt", err)
			case c.opens != 0 && (err != nil || state != want):
				t.Errorf("Open = %+v, %v; want %+v", state, err, want)
			}
		})
	}
}
