// Package atomicfile replaces files atomically and durably.
//
// New content is written to a temporary file in the destination's directory. The file is synced
// and renamed, and then the directory is synced. Readers see either the previous or the complete
// new content, even after a power failure. A crash can leave the temporary file behind.
package atomicfile

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
)

// ErrDirSync indicates that a directory could not be synced. The preceding change is visible, but
// a power failure may undo it.
var ErrDirSync = errors.New("sync directory")

// IgnoreDirSync returns nil if err is an [ErrDirSync], and err otherwise. It is for files that can
// be rebuilt, and that may be on a file system that cannot sync directories.
func IgnoreDirSync(err error) error {
	if errors.Is(err, ErrDirSync) {
		return nil
	}
	return err
}

// FS performs the operations of this package with a replaceable fsync, so that tests can observe
// it or make it fail. The package-level functions use the zero value.
type FS struct {
	Fsync func(*os.File) error // if nil, [os.File.Sync] is used
	// Volatile skips every sync, so changes are atomic but not durable. Only a simulated network can
	// set it; see simhook.Files.
	Volatile bool
}

// SyncsDirs reports whether SyncDir has any effect.
func (s FS) SyncsDirs() bool { return !s.Volatile && runtime.GOOS != "windows" }

// WriteFile is like [os.WriteFile], but atomic and durable. The file always gets the mode perm
// (before umask), and a symbolic link at path is replaced rather than followed. The
// temporary file is named path plus a dot and a random number.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	return FS{}.WriteFile(path, data, perm)
}

// Create starts a replacement of path, with mode 0600. The temporary file is named by pattern, as
// in [os.CreateTemp]. The caller must call Commit, CommitFunc or Discard.
func Create(path, pattern string) (*File, error) { return FS{}.Create(path, pattern) }

// Rename renames a file or directory and syncs the destination's parent directory.
func Rename(from, to string) error { return FS{}.Rename(from, to) }

// SyncDir makes changes to the entries of dir durable. Errors wrap [ErrDirSync]. It does nothing
// on Windows, where directories cannot be synced.
func SyncDir(dir string) error { return FS{}.SyncDir(dir) }

// WriteFile implements the package-level [WriteFile].
func (s FS) WriteFile(path string, data []byte, perm fs.FileMode) error {
	temp, err := createSibling(path, perm)
	if err != nil {
		return err
	}
	f := &File{File: temp, fs: s, path: path}
	if _, err := f.Write(data); err != nil {
		return errors.Join(err, f.Discard())
	}
	return f.Commit()
}

// createSibling creates a file named path plus a random suffix. Unlike os.CreateTemp followed by
// Chmod, it respects the umask.
func createSibling(path string, perm fs.FileMode) (f *os.File, err error) {
	for range 100 {
		name := path + "." + strconv.FormatUint(uint64(rand.Uint32()), 10)
		f, err = os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
		if !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return f, err
}

// Create implements the package-level [Create].
func (s FS) Create(path, pattern string) (*File, error) {
	temp, err := os.CreateTemp(filepath.Dir(path), pattern)
	if err != nil {
		return nil, err
	}
	return &File{File: temp, fs: s, path: path}, nil
}

// Rename implements the package-level [Rename].
func (s FS) Rename(from, to string) error {
	if err := RenameWithoutSync(from, to); err != nil {
		return err
	}
	return s.SyncDir(filepath.Dir(to))
}

// SyncDir implements the package-level [SyncDir].
func (s FS) SyncDir(dir string) error {
	if !s.SyncsDirs() {
		return nil
	}
	d, err := os.Open(dir)
	if err == nil {
		err = s.SyncAndClose(d)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDirSync, err)
	}
	return nil
}

// Sync makes the content of f durable.
func (s FS) Sync(f *os.File) error {
	if s.Volatile {
		return nil
	}
	if s.Fsync != nil {
		return s.Fsync(f)
	}
	return f.Sync()
}

// SyncAndClose syncs f and closes it, even if the sync fails.
func (s FS) SyncAndClose(f *os.File) error { return errors.Join(s.Sync(f), f.Close()) }

// File is a pending replacement. The embedded file is the temporary one; callers must not close
// it. A File is not safe for concurrent use.
type File struct {
	*os.File
	fs       FS
	path     string // destination
	finished bool   // committed or discarded
}

// Commit replaces the destination. On any error other than [ErrDirSync], the destination is
// unchanged and the temporary file has been removed.
func (f *File) Commit() error { return f.CommitFunc(RenameWithoutSync) }

// CommitFunc is like Commit, but calls install to move the synced and closed temporary file to the
// destination. It allows the caller to refuse an overwrite at the last moment.
func (f *File) CommitFunc(install func(temp, path string) error) error {
	if f.finished {
		return &fs.PathError{Op: "commit", Path: f.path, Err: fs.ErrClosed}
	}
	f.finished = true
	err := f.fs.SyncAndClose(f.File)
	if err == nil {
		err = install(f.Name(), f.path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return f.fs.SyncDir(filepath.Dir(f.path))
}

// Discard removes the temporary file. It does nothing after a commit or an earlier Discard.
func (f *File) Discard() error {
	if f.finished {
		return nil
	}
	f.finished = true
	return errors.Join(f.Close(), os.Remove(f.Name()))
}
