package storage

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strata-coord/strata/internal/sys/fileowner"
)

// remover deletes large files in the background. A file system may discard freed blocks
// synchronously, which stalls log syncs: deleting a snapshot of a million znodes takes 60 to 70 ms.
// remover therefore truncates each file in small steps first. Files that a crash leaves behind are
// deleted at the next startup.
type remover struct {
	log hclog.Logger // constant
	// reading counts the files that are open for reading through remover.open. While any is open,
	// files that await deletion are not truncated, so that readers see complete data.
	reading atomic.Int32
	hurry   atomic.Bool // a caller is waiting, so delete without pauses

	mu    sync.Mutex
	queue []func()      // pending deletions; guarded by mu
	idle  chan struct{} // closed when run exits; nil if it is not running; guarded by mu
}

const (
	truncateStep = 1 << 20 // in bytes
	removalPause = 2 * time.Millisecond
)

// remove schedules the files at or below path to be truncated gradually. It then runs the callback,
// which must delete path itself.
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
				"failed to remove an old file; will retry at the next startup", "path", path, "err",
				err,
			)
		}
	})
	if r.idle == nil {
		r.idle = make(chan struct{})
		go r.run()
	}
}

// run performs the queued file deletions in order and exits when none is left. The wait method
// blocks until then.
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

// shorten truncates a file to zero length in small steps, pausing after each. It skips symbolic
// links and files with another hard link, because their data may belong to a copy of the directory.
// On Windows it skips every file, because a file's metadata does not show its links there.
func (r *remover) shorten(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || fileowner.HasOtherLinks(info) {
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

// open opens a file that may be deleted concurrently. Truncation is suspended until the file is
// closed, so the reader sees all of its data.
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

// wait completes all pending deletions without pauses, and returns when they are done.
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
