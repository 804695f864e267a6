package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func openOnce(t *testing.T, o Options, use func(*Stores) error) error {
	t.Helper()
	o.Logger = hclog.NewNullLogger()
	s, err := Open(o)
	if err != nil {
		return err
	}
	if use != nil {
		if err := use(s); err != nil {
			t.Fatal(err)
		}
	}
	return s.Close()
}

// A first start that was cut short at any point is begun again; what has held something is not.
func TestFirstStartThatWasCutShort(t *testing.T) {
	for _, left := range [][]string{
		{},
		{"log"},
		{"log", "log/wal-meta.db.tmp"},
		{"log", "log/wal-meta.db"},
		{"log", "log/wal-meta.db", "log/flushed", "log/00000000000000000001-0000000000000000.wal"},
		{
			"log", "log/wal-meta.db", "log/00000000000000000001-0000000000000000.wal", "snapshots",
			"stable.db.tmp",
		},
	} {
		whole, dir := t.TempDir(), t.TempDir()
		if err := openOnce(t, Options{Dir: whole}, nil); err != nil {
			t.Fatal(err)
		}
		for _, name := range left {
			info, err := os.Stat(filepath.Join(whole, name))
			switch {
			case err == nil && info.IsDir():
				err = os.Mkdir(filepath.Join(dir, name), 0o700)
			default: // what is half made holds anything
				b, _ := os.ReadFile(filepath.Join(whole, name))
				err = os.WriteFile(filepath.Join(dir, name), b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := openOnce(
			t, Options{Dir: dir, Established: true}, nil,
		); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%v is left of a member that had state: %v", left, err)
		}
		if err := openOnce(
			t, Options{Dir: dir},
			func(s *Stores) error { return s.Log.StoreLog(&raft.Log{Index: 1, Term: 1}) },
		); err != nil {
			t.Errorf("%v is left: %v", left, err)
		}
		if err := os.Remove(filepath.Join(dir, stableFile)); err != nil {
			t.Fatal(err)
		}
		if err := openOnce(t, Options{Dir: dir}, nil); !errors.Is(err, ErrCorrupt) {
			t.Errorf("it has an entry, and no votes: %v", err)
		}
	}
}

// New state takes the place of the old at once: a crash between the two last steps is made good.
func TestReplace(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	store := func(last uint64) func(*Stores) error {
		return func(s *Stores) error {
			var xs []*raft.Log
			for i := uint64(1); i <= last; i++ {
				xs = append(xs, &raft.Log{Index: i, Term: 1})
			}
			return s.Log.StoreLogs(xs)
		}
	}
	last := func() (last uint64) {
		t.Helper()
		if err := openOnce(
			t, Options{Dir: dir},
			func(s *Stores) (err error) { last, err = s.Log.LastIndex(); return err },
		); err != nil {
			t.Fatal(err)
		}
		return last
	}
	if err := openOnce(t, Options{Dir: dir}, store(1)); err != nil {
		t.Fatal(err)
	}
	o := Options{Logger: hclog.NewNullLogger()}
	errNo := errors.New("no")
	if _, err := Replace(
		dir, o, func(*Stores) error { return errNo },
	); !errors.Is(err, errNo) || last() != 1 {
		t.Errorf("a new state that was not finished: %v, last entry %d", err, last())
	}
	old, err := Replace(dir, o, store(7))
	if err != nil || last() != 7 {
		t.Fatalf("%v, last entry %d", err, last())
	}
	if err := os.Rename(dir, dir+readySuffix); err != nil {
		t.Fatal(err)
	}
	if err := Settle(dir); err != nil || last() != 7 {
		t.Errorf("after a crash: %v, last entry %d", err, last())
	}
	if err := errors.Join(os.RemoveAll(dir), os.Rename(old, dir)); err != nil || last() != 1 {
		t.Errorf("the old state: %v, last entry %d", err, last())
	}
}
