// Package reload caches a value that is loaded from files, and reloads it when the files change.
package reload

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"
)

// checkInterval is the minimum interval between checks for changed files.
const checkInterval = time.Second

// Value holds a value that is loaded from files. It is safe for concurrent use.
type Value[T any] struct {
	files []string
	load  func() (T, error)
	log   *slog.Logger

	mu sync.Mutex
	// mu guards the fields below.
	value     T
	stamps    []stamp   // the files' stamps before the last attempt to load them
	checkedAt time.Time // when the stamps were last compared
}

// stamp identifies a version of a file without reading it. Replacing a file by a rename changes the
// stamp.
type stamp struct {
	info os.FileInfo // nil if the file does not exist
}

// isPipe reports whether the file can be read only once.
func (s stamp) isPipe() bool { return s.info != nil && s.info.Mode()&os.ModeNamedPipe != 0 }

func (s stamp) equal(o stamp) bool {
	if s.isPipe() && o.isPipe() {
		return true
	}
	if s.info == nil || o.info == nil {
		return s.info == o.info
	}
	return os.SameFile(s.info, o.info) && s.info.Size() == o.info.Size() &&
		s.info.ModTime().Equal(o.info.ModTime())
}

// New calls load to obtain the initial value. The result of load must depend only on the listed
// files. If one of them is a pipe, the value is never reloaded.
func New[T any](files []string, load func() (T, error), log *slog.Logger) (*Value[T], error) {
	v := &Value[T]{files: files, load: load, log: log, checkedAt: time.Now()}
	v.stamps = v.statFiles()
	var err error
	v.value, err = load()
	return v, err
}

// Get returns the current value, checking the files for changes at most once per second. If changed
// files cannot be loaded, Get logs the error and keeps the previous value until they change again.
func (v *Value[T]) Get() T {
	v.mu.Lock()
	defer v.mu.Unlock()
	if time.Since(v.checkedAt) < checkInterval {
		return v.value
	}
	v.checkedAt = time.Now()
	if now := v.statFiles(); !slices.EqualFunc(now, v.stamps, stamp.equal) {
		v.stamps = now
		if err := v.reload(); err != nil {
			v.log.Warn(
				"failed to reload changed files; the previous contents stay in use until the files are fixed",
				"err", err,
			)
		}
	}
	return v.value
}

// Reload loads the files immediately, even if they are unchanged. On error, the previous value is
// kept.
func (v *Value[T]) Reload() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.checkedAt, v.stamps = time.Now(), v.statFiles()
	return v.reload()
}

// reload replaces the value. Callers hold mu.
func (v *Value[T]) reload() error {
	// A second read of a pipe would block, or return nothing.
	if i := slices.IndexFunc(v.stamps, stamp.isPipe); i >= 0 {
		return fmt.Errorf("reload %q: %s is a pipe, which is read only at startup", v.files,
			v.files[i])
	}
	value, err := v.load()
	if err != nil {
		return fmt.Errorf("load %q: %w", v.files, err)
	}
	v.value = value
	v.log.Info("reloaded changed files", "files", v.files)
	return nil
}

func (v *Value[T]) statFiles() []stamp {
	stamps := make([]stamp, len(v.files))
	for i, f := range v.files {
		// Ignore Stat errors, because load reports any problem with the file.
		if info, err := os.Stat(f); err == nil {
			stamps[i].info = info
		}
	}
	return stamps
}
