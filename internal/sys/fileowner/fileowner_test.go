//go:build unix

package fileowner

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

var service = owner{61001, 61002}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// serviceDir makes a directory of another user the working directory.
func serviceDir(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing the owner of a file requires root")
	}
	t.Chdir(t.TempDir())
	must(t, os.Chown(".", service.uid, service.gid))
}

func expectOwner(t *testing.T, want owner, paths ...string) {
	t.Helper()
	for _, path := range paths {
		info, err := os.Stat(path)
		must(t, err)
		if got, _, _ := inspect(info); got != want {
			t.Errorf("owner of %s = %v, want %v", path, got, want)
		}
	}
}

func TestAdoptChownsNewFilesAndParentsEvenIfWriteFails(t *testing.T) {
	serviceDir(t)
	failure := errors.New("failure")
	err := Adopt("a/b", func() error {
		must(t, os.MkdirAll("a/b/c", 0o700), os.WriteFile("a/b/c/file", nil, 0o600))
		return failure
	})
	if !errors.Is(err, failure) {
		t.Errorf("err = %v, want %v", err, failure)
	}
	expectOwner(t, service, "a", "a/b", "a/b/c", "a/b/c/file")
}

func TestAdoptChownsReplacedFile(t *testing.T) {
	serviceDir(t)
	must(t, os.WriteFile("file", nil, 0o600), Adopt("file", func() error {
		return errors.Join(os.WriteFile("temp", nil, 0o600), os.Rename("temp", "file"))
	}))
	expectOwner(t, service, "file")
}

func TestAdoptKeepsOwnerOfMovedAndLinkedFiles(t *testing.T) {
	serviceDir(t)
	outside := t.TempDir()
	hard, soft := filepath.Join(outside, "hard"), filepath.Join(outside, "soft")
	must(t, os.WriteFile("old", nil, 0o600), os.WriteFile(hard, nil, 0o600),
		os.WriteFile(soft, nil, 0o600))
	must(t, Adopt(".", func() error {
		return errors.Join(os.Rename("old", "moved"), os.Link(hard, "hard"), os.Symlink(soft, "soft"),
			os.Symlink(outside, "dir"), os.WriteFile("new", nil, 0o600))
	}))
	expectOwner(t, owner{0, os.Getegid()}, "moved", hard, soft, outside)
	expectOwner(t, service, "new")
}
