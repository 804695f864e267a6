package deletion

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/platform"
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
	platform.SkipOnWindows(t, platform.OpenFiles)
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
		if err := w.Check("other"); !errors.Is(err, c.want) {
			t.Errorf("%s: a later Check of another file = %v, want %v", name, err, c.want)
		}
	}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestDeletionLastsUntilAllOriginalsAreBack(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	var w, outer Watch
	a, b := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	openFile(t, a)
	openFile(t, b)
	w.Pin(a)
	outer.Pin(b)
	w.Include(&outer)
	must(t, os.Rename(a, a+".old"), os.Rename(b, b+".old"))
	for _, step := range []struct {
		name    string
		change  func() error
		missing string
	}{
		{"both are moved", func() error { return nil }, a},
		{"one is copied back", func() error { return os.WriteFile(a, nil, 0o600) }, a},
		{"one is back", func() error { return os.Rename(a+".old", a) }, b},
	} {
		must(t, step.change())
		if err := w.Check(a); !errors.Is(err, ErrDeleted) || !strings.Contains(err.Error(), step.missing) {
			t.Errorf("%s: Check() = %v, want ErrDeleted for %s", step.name, err, step.missing)
		}
	}
	must(t, os.Rename(b+".old", b))
	if err := errors.Join(w.Check(a), w.Err()); err != nil {
		t.Errorf("Check() with both files back = %v, want nil", err)
	}
}

func TestOnlyCompleteAndLatestCheckEndsDeletion(t *testing.T) {
	var w Watch
	w.Require("first")
	w.Require("last")
	missing := func(string) (fs.FileInfo, error) { return nil, fs.ErrNotExist }
	for name, stat := range map[string]func(string) (fs.FileInfo, error){
		"failed check": func(path string) (fs.FileInfo, error) {
			if filepath.Base(path) == "first" {
				return nil, syscall.EIO
			}
			return nil, nil
		},
		"overtaken check": func(string) (fs.FileInfo, error) {
			w.stat = missing
			w.CheckAll()
			w.stat = func(string) (fs.FileInfo, error) { return nil, nil }
			return nil, nil
		},
	} {
		w.stat = missing
		w.CheckAll()
		w.stat = stat
		if err := w.CheckAll(); !errors.Is(err, ErrDeleted) {
			t.Errorf("%s: CheckAll() = %v, want ErrDeleted", name, err)
		}
	}
}

// On ext4, a new file gets the inode number of the last deleted one unless that is still open.
func TestHeldFileIsChangedOnlyByItsOwner(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	var w Watch
	path := filepath.Join(t.TempDir(), "file")
	replace := func() error {
		return errors.Join(os.WriteFile(path+".new", nil, 0o600), os.Rename(path+".new", path),
			w.CheckAll())
	}
	must(t, replace())
	h := w.Hold(path, EqualContent)
	defer h.Close()
	previous := h.file
	if err := errors.Join(h.Replace(replace), w.CheckAll()); err != nil {
		t.Errorf("Replace() = %v, want nil", err)
	}
	if err := previous.Close(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("Close() of the replaced file = %v, want ErrClosed", err)
	}
	must(t, os.Remove(path), os.WriteFile(path, []byte("other"), 0o600))
	err := h.Replace(func() error {
		t.Error("Replace has written while the file was missing")
		return nil
	})
	if !errors.Is(err, ErrDeleted) {
		t.Errorf("Replace() of a recreated file = %v, want ErrDeleted", err)
	}
	h.Forget()
	if err := w.CheckAll(); err != nil {
		t.Errorf("CheckAll() after Forget = %v, want nil", err)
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

func TestHoldWatchesFileThatItCannotOpen(t *testing.T) {
	var w Watch
	defer w.Hold(filepath.Join(t.TempDir(), "file"), EqualSize).Close()
	if err := w.CheckAll(); !errors.Is(err, ErrDeleted) {
		t.Errorf("CheckAll() = %v, want ErrDeleted", err)
	}
}
