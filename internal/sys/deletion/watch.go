// Package deletion detects that the files of a running process have been deleted, moved or
// replaced, and that they are back.
//
// On Unix, writes to an open file keep succeeding after it was unlinked, but the data is lost when
// the process exits. A member that continued would acknowledge writes and cast votes that it cannot
// remember after a restart.
//
// Only a definite result of the file system is evidence: a path does not exist, or leads to another
// file than before. Every other error changes nothing, and a check has no timeout. Checks need no
// file descriptor, except to examine a new copy of a Held file.
package deletion

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
)

// ErrDeleted indicates that a watched file is missing: its path leads to no file, or to another one.
var ErrDeleted = errors.New("stored data was deleted, moved or replaced")

// Watch holds the files that a restart needs. Once a check finds one of them missing, the Watch
// reports that until a later check finds all of them in place, so all its users stop and resume
// together. A copy of a pinned file does not count, because writes to the open original would not
// reach it. See Held for the files that a copy can replace.
//
// A Watch is safe for concurrent use. The zero value is ready to use, and a nil Watch detects
// nothing.
type Watch struct {
	stat func(path string) (fs.FileInfo, error) // if nil, os.Stat is used
	err  atomic.Pointer[error]                  // a new pointer for each finding; see CheckAll
	// outer is a Watch whose files are needed too; see Include.
	outer atomic.Pointer[Watch]

	mu    sync.Mutex
	files map[string]*file // by the path that the caller has passed; guarded by mu
}

type file struct {
	path     string      // absolute, because the application may change its working directory
	identity fs.FileInfo // nil if any file at path is accepted
	held     *Held       // nil if no copy is accepted
	isCopy   bool        // identity is that of a copy that held has accepted
}

// matches reports whether now describes a file that is already accepted.
func (f *file) matches(now fs.FileInfo) bool {
	if f.identity == nil {
		return true
	}
	if f.isCopy && (now.Size() != f.identity.Size() || !now.ModTime().Equal(f.identity.ModTime())) {
		return false
	}
	return os.SameFile(f.identity, now)
}

// Pin watches that path keeps leading to its current file. The caller must keep that file open, or
// a file below it if it is a directory. File systems may otherwise change or reuse its inode number;
// see Hold.
func (w *Watch) Pin(path string) {
	if w != nil {
		identity, _ := w.lookUp(path) // without an identity, a deletion is still detected
		w.add(path, file{path: path, identity: identity})
	}
}

// Require watches that path exists. The file may be replaced atomically.
func (w *Watch) Require(path string) {
	if w != nil {
		w.add(path, file{path: path})
	}
}

func (w *Watch) add(path string, f file) {
	if absolute, err := filepath.Abs(f.path); err == nil {
		f.path = absolute
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.files == nil {
		w.files = make(map[string]*file)
	}
	w.files[path] = &f
}

// Include makes CheckAll check the files of outer too, which may outlive w.
func (w *Watch) Include(outer *Watch) { w.outer.Store(outer) }

// Forget stops watching path. Call it before deleting the file, or replacing a pinned one.
func (w *Watch) Forget(path string) {
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.files, path)
	}
}

// Err returns an error that names a missing file, as of the last check, or nil. It wraps
// ErrDeleted. Err does no I/O.
func (w *Watch) Err() error {
	if w != nil {
		if err := w.err.Load(); err != nil {
			return *err
		}
	}
	return nil
}

// CheckAll checks all watched files, and returns Err.
func (w *Watch) CheckAll() error {
	if w == nil {
		return nil
	}
	before := w.err.Load()
	w.mu.Lock()
	paths := slices.Sorted(maps.Keys(w.files))
	w.mu.Unlock()
	complete := true
	for _, path := range paths {
		confirmed, err := w.check(path)
		if err != nil {
			return w.report(err)
		}
		complete = complete && confirmed
	}
	if err := w.outer.Load().CheckAll(); err != nil {
		return w.report(err)
	}
	if complete {
		w.err.CompareAndSwap(before, nil) // fails if a concurrent check has found a missing file
	}
	return w.Err()
}

// Check checks path with one system call if it is watched, and returns Err. While a file is
// missing, it checks all files.
func (w *Watch) Check(path string) error {
	if w == nil || w.Err() != nil {
		return w.CheckAll()
	}
	if _, err := w.check(path); err != nil {
		return w.report(err)
	}
	return w.Err()
}

// check returns an error if the file at path is missing. Otherwise it reports whether that is
// certain.
func (w *Watch) check(path string) (confirmed bool, err error) {
	f := w.get(path)
	if f == nil {
		return true, nil
	}
	var finding string
	switch now, err := w.lookUp(f.path); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		finding = "no longer exists"
	case err == nil && !f.matches(now):
		finding = "is not the one that this process has opened"
		if f.held != nil {
			reason := f.held.adopt(f)
			if reason == nil {
				return true, nil
			}
			finding += ": " + reason.Error()
		}
	default:
		return err == nil, nil
	}
	if w.get(path) != f { // its owner or another check has changed the entry meanwhile
		return false, nil
	}
	return false, fmt.Errorf("%w: %s %s", ErrDeleted, f.path, finding)
}

func (w *Watch) report(err error) error {
	w.err.Store(&err)
	return err
}

func (w *Watch) get(path string) *file {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.files[path]
}

func (w *Watch) lookUp(path string) (fs.FileInfo, error) {
	if w.stat != nil {
		return w.stat(path)
	}
	info, err := os.Stat(path)
	// Windows loads a file's identity at the first comparison, when path may lead to another file.
	if err == nil && !os.SameFile(info, info) {
		return nil, fmt.Errorf("read the identity of %s: the file is not accessible", path)
	}
	return info, err
}
