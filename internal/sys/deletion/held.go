package deletion

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// CopyRule specifies which copies may take the place of a held file. Each rule includes the
// previous ones.
type CopyRule int

const (
	// EqualSize is for a file that is too large to compare, and has its own checksum.
	EqualSize CopyRule = iota
	// EqualContent keeps the file's content in memory for the comparison.
	EqualContent
	// EqualContentInSameDir is for the file that identifies a directory. It rejects a copy of the
	// whole directory, which this process has not locked.
	EqualContentInSameDir
)

// Held is a watched file that its owner never modifies in place, so that a copy is as good as the
// original. When a check finds another file at the path, it applies the CopyRule, and holds an
// accepted copy from then on. That frees the disk space of the original. The copy is compared again
// whenever its size or modification time changes, because its writer may not have finished.
//
// The file is kept open only so that no other file can get its inode number. A file system such as
// ext4 would otherwise give that number to any file that takes its place.
//
// Calls of Replace must not overlap. A nil Held watches nothing.
type Held struct {
	watch *Watch
	path  string
	rule  CopyRule

	mu      sync.Mutex  // guards the fields below; acquired before Watch.mu
	file    *os.File    // nil if the file is not open
	content []byte      // of the original, if the rule needs it
	dir     fs.FileInfo // of the original, if the rule needs it
}

// Hold watches that path leads to its current file, or to a copy that satisfies rule. The caller
// must close the result.
func (w *Watch) Hold(path string, rule CopyRule) *Held {
	if w == nil {
		return nil
	}
	h := &Held{watch: w, path: path, rule: rule}
	h.pin()
	return h
}

// pin makes the file at the path the original.
func (h *Held) pin() {
	h.mu.Lock()
	defer h.mu.Unlock()
	var identity fs.FileInfo
	f, err := os.Open(h.path)
	if err == nil {
		h.file = f
		identity, err = f.Stat()
	}
	if err == nil && h.rule >= EqualContent {
		h.content, err = io.ReadAll(f)
	}
	if err == nil && h.rule >= EqualContentInSameDir {
		h.dir, err = os.Stat(filepath.Dir(h.path))
	}
	if err != nil {
		h.watch.Pin(h.path) // needs no file descriptor, and accepts no copy
		return
	}
	h.watch.add(h.path, file{path: h.path, identity: identity, held: h})
}

// adopt holds the file that has replaced previous, or returns the reason for rejecting it.
func (h *Held) adopt(previous *file) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.file == nil || h.watch.get(h.path) != previous {
		return errors.New("the original is no longer open")
	}
	f, err := os.Open(previous.path)
	if err != nil {
		return err
	}
	identity, err := h.compare(f, previous.identity.Size())
	if err != nil {
		return errors.Join(err, f.Close())
	}

	// The original was durable, but cp and rsync do not sync. Some systems cannot sync a file that
	// is open only for reading, so a failure does not reject the copy.
	_ = f.Sync()
	_ = atomicfile.SyncDir(filepath.Dir(previous.path))

	h.watch.add(h.path, file{path: previous.path, identity: identity, held: h, isCopy: true})
	_ = h.file.Close() // it was never written
	h.file = f
	return nil
}

// compare returns the identity of f if it satisfies the rule. size is that of the original.
func (h *Held) compare(f *os.File, size int64) (fs.FileInfo, error) {
	identity, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if identity.Size() != size {
		return nil, fmt.Errorf("its size differs from the original's %d bytes", size)
	}
	if h.rule >= EqualContent {
		content, err := io.ReadAll(f)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(content, h.content) {
			return nil, errors.New("its content differs")
		}
	}
	if h.rule >= EqualContentInSameDir {
		dir, err := os.Stat(filepath.Dir(f.Name()))
		if err != nil {
			return nil, err
		}
		if !os.SameFile(dir, h.dir) {
			return nil, errors.New("its directory was replaced too")
		}
	}
	return identity, nil
}

// Replace calls write, which replaces the file atomically, and then holds the file at its path. It
// fails without calling write while any watched file is missing.
func (h *Held) Replace(write func() error) error {
	if h == nil {
		return write()
	}
	if err := h.watch.CheckAll(); err != nil {
		return err
	}
	h.mu.Lock()
	h.watch.Require(h.path)
	h.mu.Unlock()
	h.Close() // Windows cannot replace an open file
	defer h.pin()
	return write()
}

// Close closes the file. It stays watched, but no further copy is accepted.
func (h *Held) Close() {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.file != nil {
		_ = h.file.Close() // it was never written
		h.file = nil
	}
}

// Forget stops watching the file, and closes it. Call it before deleting the file.
func (h *Held) Forget() {
	if h == nil {
		return
	}
	h.mu.Lock() // a concurrent adopt must not watch the file again
	h.watch.Forget(h.path)
	h.mu.Unlock()
	h.Close()
}
