package deletion

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// openFile creates a file that stays open until the test ends.
func openFile(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
}

func TestWatchDetectsDeletionAndReplacement(t *testing.T) {
	replace := func(path string) error {
		return errors.Join(os.WriteFile(path+".new", nil, 0o600), os.Rename(path+".new", path))
	}
	for name, c := range map[string]struct {
		add    func(*Watch, string)
		change func(string) error
		want   error
	}{
		"pinned and unchanged":  {(*Watch).Pin, func(string) error { return nil }, nil},
		"pinned and deleted":    {(*Watch).Pin, os.Remove, ErrDeleted},
		"pinned and replaced":   {(*Watch).Pin, replace, ErrDeleted},
		"required and deleted":  {(*Watch).Require, os.Remove, ErrDeleted},
		"required and replaced": {(*Watch).Require, replace, nil},
	} {
		var w Watch
		path := filepath.Join(t.TempDir(), "file")
		openFile(t, path)
		c.add(&w, path)
		if err := c.change(path); err != nil {
			t.Fatal(err)
		}
		if err := w.CheckAll(); !errors.Is(err, c.want) {
			t.Errorf("%s: CheckAll() = %v, want %v", name, err, c.want)
		}
		w.Forget(path)
		if err := w.Check("other"); !errors.Is(err, c.want) {
			t.Errorf("%s: a later Check of another file = %v, want %v", name, err, c.want)
		}
	}
}

func TestFailedCheckIsNoEvidence(t *testing.T) {
	for _, cause := range []error{
		syscall.EIO, syscall.EACCES, syscall.EMFILE, syscall.ENOMEM, syscall.ESTALE, syscall.ETIMEDOUT,
	} {
		w := Watch{stat: func(string) (fs.FileInfo, error) { return nil, cause }}
		w.Pin("file")
		if err := w.CheckAll(); err != nil {
			t.Errorf("CheckAll() after %q = %v, want nil", cause, err)
		}
	}
}

func TestOwnDeletionDuringSlowCheckIsNoEvidence(t *testing.T) {
	var w Watch
	w.Require("file")
	w.stat = func(string) (fs.FileInfo, error) {
		w.Forget("file")
		return nil, fs.ErrNotExist
	}
	if err := w.CheckAll(); err != nil {
		t.Errorf("CheckAll() = %v, want nil", err)
	}
}

func TestChangeOfWorkingDirectoryIsNoEvidence(t *testing.T) {
	t.Chdir(t.TempDir())
	openFile(t, "file")
	var w Watch
	w.Pin("file")
	t.Chdir(t.TempDir())
	if err := w.CheckAll(); err != nil {
		t.Errorf("CheckAll() = %v, want nil", err)
	}
}
