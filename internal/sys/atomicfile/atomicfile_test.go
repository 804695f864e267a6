package atomicfile_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

// existingFile returns a world-readable file that contains "old", in a directory of its own.
func existingFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// checkFile verifies the content of path, and that no temporary file remains.
func checkFile(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("content = %q, %v; want %q", got, err, want)
	}
	if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != 1 {
		t.Errorf("directory entries = %v, %v; want only the destination", entries, err)
	}
}

func requireUnix(t *testing.T) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("requires file modes and directory syncs")
	}
}

func TestWriteFileSyncsFileThenDirectory(t *testing.T) {
	requireUnix(t)
	path := existingFile(t)
	var syncs []string // the synced object, and the destination's content at that time
	disk := atomicfile.FS{Fsync: func(f *os.File) error {
		object := "file"
		if f.Name() == filepath.Dir(path) {
			object = "directory"
		}
		content, err := os.ReadFile(path)
		syncs = append(syncs, object+" "+string(content))
		return err
	}}
	if err := disk.WriteFile(path, []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	if want := []string{"file old", "directory new"}; !slices.Equal(syncs, want) {
		t.Errorf("syncs = %q, want %q", syncs, want)
	}
	checkFile(t, path, "new")
	if info, err := os.Stat(path); err != nil || !platform.HasMode(info, 0o600) {
		t.Errorf("Stat = %v, %v; want mode 0600", info, err)
	}
}

func TestSyncFailureReportsWhetherFileWasReplaced(t *testing.T) {
	requireUnix(t)
	errDisk := errors.New("disk failure")
	for failing, want := range []string{"old", "new"} { // the file's sync, then the directory's
		path, calls := existingFile(t), 0
		disk := atomicfile.FS{Fsync: func(*os.File) error {
			if calls++; calls == failing+1 {
				return errDisk
			}
			return nil
		}}
		err := disk.WriteFile(path, []byte("new"), 0o600)
		if !errors.Is(err, errDisk) || errors.Is(err, atomicfile.ErrDirSync) != (want == "new") {
			t.Errorf("sync %d fails: WriteFile = %v, want the disk error, marked ErrDirSync only for the directory", failing, err)
		}
		if ignored := atomicfile.IgnoreDirSync(err) == nil; ignored != (want == "new") {
			t.Errorf("IgnoreDirSync(%v) ignored the error = %t, want the opposite", err, ignored)
		}
		checkFile(t, path, want)
	}
}

func TestPendingFileReplacesDestinationOnlyOnCommit(t *testing.T) {
	errRefused := errors.New("refused")
	refuse := func(f *atomicfile.File) error {
		return f.CommitFunc(func(_, _ string) error { return errRefused })
	}
	for name, tc := range map[string]struct {
		finish  func(*atomicfile.File) error
		err     error
		content string
	}{
		"commit":  {(*atomicfile.File).Commit, nil, "new"},
		"discard": {(*atomicfile.File).Discard, nil, "old"},
		"refuse":  {refuse, errRefused, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			path := existingFile(t)
			f, err := atomicfile.Create(path, "file.*.partial")
			if err != nil {
				t.Fatal(err)
			}
			if filepath.Dir(f.Name()) != filepath.Dir(path) || filepath.Ext(f.Name()) != ".partial" {
				t.Errorf("temporary file = %s, want a .partial file beside the destination", f.Name())
			}
			if _, err := f.WriteString("new"); err != nil {
				t.Fatal(err)
			}
			if err := tc.finish(f); !errors.Is(err, tc.err) {
				t.Errorf("error = %v, want %v", err, tc.err)
			}
			if err := f.Discard(); err != nil {
				t.Errorf("late Discard = %v, want nil", err)
			}
			if err := f.Commit(); !errors.Is(err, fs.ErrClosed) {
				t.Errorf("late Commit = %v, want ErrClosed", err)
			}
			checkFile(t, path, tc.content)
		})
	}
}

func TestRenameSyncsDestinationDirectory(t *testing.T) {
	requireUnix(t)
	to := filepath.Join(t.TempDir(), "moved")
	var synced string
	disk := atomicfile.FS{Fsync: func(f *os.File) error { synced = f.Name(); return nil }}
	if err := disk.Rename(existingFile(t), to); err != nil || synced != filepath.Dir(to) {
		t.Errorf("Rename = %v after syncing %q, want nil after syncing the destination directory",
			err, synced)
	}
	checkFile(t, to, "old")
}

// Windows refuses the rename until the reader has closed the file.
func TestWriteFileReplacesFileWithBriefReader(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	reader, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	defer time.AfterFunc(50*time.Millisecond, func() { reader.Close() }).Stop()
	if err := (atomicfile.FS{Volatile: true}).WriteFile(path, []byte("new"), 0o600); err != nil {
		t.Errorf("WriteFile while the file is briefly open: %v", err)
	}
}
