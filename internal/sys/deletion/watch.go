// Package deletion detects that the files of a running process have been deleted or replaced.
//
// On Unix, writes to an open file keep succeeding after it was unlinked, but the data is lost when
// the process exits. A member that continued would acknowledge writes and cast votes that it cannot
// remember after a restart.
//
// Only a definite result of the file system is evidence: a path does not exist, or leads to another
// file than before. Every other error is ignored, and a check has no timeout. Checks need no file
// descriptor.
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

// ErrDeleted indicates that a watched file has been deleted or replaced.
var ErrDeleted = errors.New("the data directory was deleted or replaced")

// Watch holds the files that a restart needs. The first deletion that it detects is permanent, so
// all users of one Watch stop together. It is safe for concurrent use. The zero value is ready to
// use, and a nil Watch detects nothing.
type Watch struct {
	stat func(path string) (fs.FileInfo, error) // if nil, os.Stat is used
	err  atomic.Pointer[error]

	mu    sync.Mutex
	files map[string]*file // by the path that the caller has passed; guarded by mu
}

type file struct {
	path     string      // absolute, because the application may change its working directory
	identity fs.FileInfo // nil if any file at path is accepted
}

// Pin watches that path keeps leading to its current file. The caller must keep that file open, or
// a file below it if it is a directory. File systems may otherwise change or reuse its inode number.
func (w *Watch) Pin(path string) {
	if w != nil {
		identity, _ := w.lookUp(path) // without an identity, a deletion is still detected
		w.add(path, identity)
	}
}

// Require watches that path exists. The file may be replaced atomically.
func (w *Watch) Require(path string) {
	if w != nil {
		w.add(path, nil)
	}
}

func (w *Watch) add(path string, identity fs.FileInfo) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		absolute = path
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.files == nil {
		w.files = make(map[string]*file)
	}
	w.files[path] = &file{absolute, identity}
}

// Forget stops watching path. Call it before deleting the file, or replacing a pinned one.
func (w *Watch) Forget(path string) {
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.files, path)
	}
}

// Err returns the deletion that an earlier check has detected, or nil. It wraps ErrDeleted. Err
// does no I/O.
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
	w.mu.Lock()
	paths := slices.Sorted(maps.Keys(w.files))
	w.mu.Unlock()
	for _, path := range paths {
		if err := w.Check(path); err != nil {
			return err
		}
	}
	return w.Err()
}

// Check checks path with one system call if it is watched, and returns Err.
func (w *Watch) Check(path string) error {
	if err := w.Err(); w == nil || err != nil {
		return err
	}
	f := w.get(path)
	if f == nil {
		return nil
	}
	var finding string
	switch now, err := w.lookUp(f.path); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		finding = "no longer exists"
	case err == nil && f.identity != nil && !os.SameFile(f.identity, now):
		finding = "is not the one that this process has opened"
	}
	if finding != "" && w.get(path) == f { // otherwise its owner has deleted it meanwhile
		w.err.CompareAndSwap(nil, new(fmt.Errorf("%w: %s %s", ErrDeleted, f.path, finding)))
	}
	return w.Err()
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
	return os.Stat(path)
}
