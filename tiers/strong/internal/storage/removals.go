package storage

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

// removals are big files that nobody needs any more, and that are being removed beside everything
// else. A file system may tell the disk at once what has become free, and flushes wait for that: 60
// to 70 ms for a snapshot of a million znodes. So a file is made shorter piece by piece first. What
// a crash leaves of them is removed at the next start.
type remover struct {
	log hclog.Logger // constant
	// Files that open has opened: as long as there are any, none is made shorter.
	reading atomic.Int32
	hurry   atomic.Bool // somebody waits for the end

	mu    sync.Mutex
	queue []func()      // guarded by mu; one for each file that waits
	idle  chan struct{} // guarded by mu; closed when run ends; nil: it does not run
}

const (
	truncateStep = 1 << 20 // bytes
	removalPause = 2 * time.Millisecond
)

// remove removes the files in or at path, then calls last, which removes path itself.
func (r *remover) remove(path string, last func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, func() {
		err := filepath.WalkDir(path, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			return r.shorten(path)
		})
		if err = errors.Join(err, last()); err != nil {
			r.log.Warn(
				"could not remove an old file; the next start tries again", "path", path, "err",
				err,
			)
		}
	})
	if r.idle == nil {
		r.idle = make(chan struct{})
		go r.run()
	}
}

// run removes one after the other until nothing is left; wait waits for it.
func (r *remover) run() {
	for {
		r.mu.Lock()
		if len(r.queue) == 0 {
			close(r.idle)
			r.idle = nil
			r.mu.Unlock()
			return
		}
		next := r.queue[0]
		r.queue = r.queue[1:]
		r.mu.Unlock()
		next()
	}
}

// shorten takes away all that a file holds, with pauses.
func (r *remover) shorten(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	for size := info.Size(); size > 0 && r.reading.Load() == 0 && !r.hurry.Load(); {
		size = max(0, size-truncateStep)
		if err := os.Truncate(path, size); err != nil {
			return err
		}
		time.Sleep(removalPause) //nolint:forbidigo // a pause between pieces, on purpose
	}
	return nil
}

// open opens a file for reading that may be removed meanwhile. Its reader gets all of it.
func (r *remover) open(path string) (io.ReadCloser, error) {
	r.reading.Add(1)
	f, err := os.Open(path)
	if err != nil {
		r.reading.Add(-1)
		return nil, err
	}
	return readFile{f, r}, nil
}

type readFile struct {
	*os.File
	removals *remover
}

func (f readFile) Close() error {
	err := f.File.Close()
	if !errors.Is(err, os.ErrClosed) {
		f.removals.reading.Add(-1)
	}
	return err
}

// wait waits until nothing is being removed, and has it done without pauses.
func (r *remover) wait() {
	r.mu.Lock()
	none := r.idle
	r.mu.Unlock()
	if none != nil {
		r.hurry.Store(true)
		<-none
		r.hurry.Store(false)
	}
}

// Close implements io.Closer.
func (r *remover) Close() error {
	r.wait()
	return nil
}
