package fleet

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestUnwritableDirKeepsFactsButNoPromises(t *testing.T) {
	d, err := OpenDir(atomicfile.FS{}, t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	vote := func(s *State) bool { s.Votes = true; return true }
	if err := d.Update(vote); err != nil {
		t.Fatal(err)
	}
	d.path = filepath.Join(d.path, "missing")
	if err := d.clearVote(); err == nil || d.State().Votes {
		t.Errorf("clearVote() = %v with Votes %v, want an error and no vote", err, d.State().Votes)
	}
	if err := d.Update(vote); err == nil || d.State().Votes {
		t.Errorf("Update() = %v with Votes %v, want an error and no vote", err, d.State().Votes)
	}
}

func TestOpenDirAcceptsOnlyDirectoriesOfInstances(t *testing.T) {
	for name, c := range map[string]struct {
		file, content string
		want          error
	}{
		"an instance":           {instanceFile, `{"format": 1, "name": "a"}`, nil},
		"an application's file": {"registrations", "", nil},
		"another file":          {"notes", "", datadir.ErrForeignDir},
		"no name":               {instanceFile, `{"format": 1}`, datadir.ErrCorruptDir},
		"truncated":             {instanceFile, `{"format": 1, "name": "a"`, datadir.ErrCorruptDir},
		"a newer format":        {instanceFile, `{"format": 2, "name": "a"}`, datadir.ErrOldProgram},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			if err := os.WriteFile(filepath.Join(path, c.file), []byte(c.content), 0o600); err != nil {
				t.Fatal(err)
			}
			d, err := OpenDir(atomicfile.FS{}, path, "a")
			if !errors.Is(err, c.want) {
				t.Fatalf("OpenDir = %v, want %v", err, c.want)
			}
			if err != nil {
				return
			}
			defer d.Close()
			platform.SkipOnWindows(t, platform.OpenFiles)
			if err := os.Remove(filepath.Join(path, instanceFile)); err != nil {
				t.Fatal(err)
			}
			if err := d.Update(func(*State) bool { return true }); !errors.Is(err, deletion.ErrDeleted) {
				t.Errorf("Update after the deletion of the state = %v, want ErrDeleted", err)
			}
		})
	}
}

// The instance has not locked the copy, so another process may be using it.
func TestInstanceDoesNotWriteToCopyOfItsDirectory(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	path := t.TempDir()
	d, err := OpenDir(atomicfile.FS{}, path, "a")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := errors.Join(os.Rename(path, path+".old"), os.CopyFS(path, os.DirFS(path+".old"))); err != nil {
		t.Fatal(err)
	}
	if err := d.Update(func(*State) bool { return true }); !errors.Is(err, deletion.ErrDeleted) {
		t.Errorf("Update in a copy of the directory = %v, want ErrDeleted", err)
	}
}
