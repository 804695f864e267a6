package deletion

import (
	"io/fs"
	"os"
	"sync/atomic"
)

// Held is a pinned file that is kept open only so that no other file can get its inode number. A
// file system such as ext4 would otherwise give that number to a copy that takes the file's place.
// Calls of Replace must not overlap. A nil Held watches nothing.
type Held struct {
	watch *Watch
	path  string
	file  atomic.Pointer[os.File] // nil if the file is not open
}

// Hold is like Pin for a file that the caller does not keep open. The caller must close the result.
func (w *Watch) Hold(path string) *Held {
	if w == nil {
		return nil
	}
	h := &Held{watch: w, path: path}
	h.pin()
	return h
}

func (h *Held) pin() {
	var identity fs.FileInfo
	f, err := os.Open(h.path)
	if err == nil {
		h.file.Store(f)
		identity, err = f.Stat()
	}
	if err != nil {
		h.watch.Pin(h.path) // needs no file descriptor
		return
	}
	h.watch.add(h.path, identity)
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
	h.watch.Require(h.path)
	h.Close() // Windows cannot replace an open file
	defer h.pin()
	return write()
}

// Close closes the file, which stays watched.
func (h *Held) Close() {
	if h == nil {
		return
	}
	if f := h.file.Swap(nil); f != nil {
		_ = f.Close() // it was never read or written
	}
}

// Forget stops watching the file, and closes it. Call it before deleting the file.
func (h *Held) Forget() {
	if h != nil {
		h.watch.Forget(h.path)
		h.Close()
	}
}
