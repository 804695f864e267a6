// Package reload caches a value that is loaded from files, and reloads it when the files change.
package reload

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/text/textfile"
)

const (
	// checkInterval is the minimum interval between checks for changed files.
	checkInterval = time.Second
	// checkTimeout is how long after the start of a check Get stops waiting for it.
	checkTimeout = time.Second
	// reloadTimeout is the same for Reload, whose caller wants the result.
	reloadTimeout = 10 * time.Second
	// emptyDelay is how long a file that has become empty must stay so before it is loaded.
	emptyDelay = 3 * time.Second
	// maxEmptySize is the size up to which a file with only comments counts as empty.
	maxEmptySize = 64 << 10

	// minRetryDelay and maxRetryDelay bound the time until invalid files are loaded again.
	minRetryDelay, maxRetryDelay = 2 * time.Second, time.Minute
	// retryBytesPerSecond is the rate at which retries may read files, within those bounds.
	retryBytesPerSecond = 64 << 10
	// maxCauses limits the errors that are logged for one version of the files, in case their text
	// differs at each attempt.
	maxCauses = 4
)

// Value holds a value that is loaded from files. It is safe for concurrent use.
//
// A failed load is retried even if the files do not change, because the remedy need not touch them:
// a certificate becomes valid, or chown makes a file readable. Each cause is logged once per
// version of the files.
//
// "COMMAND > FILE" leaves the file empty, or with only a header, until the command has written it.
// Such a file can be valid: it removes all users. Only Reload therefore loads it before emptyDelay
// is over.
//
// Handshakes call Get, and files can be on a network or FUSE file system that hangs. A check
// therefore runs in its own goroutine, which its callers join unless it hangs. They use the
// previous value in that case, and no other check starts until it has returned.
type Value[T any] struct {
	files []string
	load  func() (T, error)
	log   *slog.Logger

	// stamps are the files' stamps before the last attempt to load them. The running check owns
	// them.
	stamps []stamp
	// retryAt is when to repeat that attempt, or zero if it needs no retry. causes holds the errors
	// that have been reported for these stamps. The running check owns both too.
	retryAt time.Time
	causes  []string
	// emptied is the stamp of a file that is waiting for emptyDelay, and emptiedAt is when it
	// became empty. The running check owns both too.
	emptied   stamp
	emptiedAt time.Time

	mu sync.Mutex
	// mu guards the fields below.
	value     T
	err       error         // the result of the last attempt to load the files
	checkedAt time.Time     // when the latest check began
	checking  chan struct{} // closed when the running check returns; nil if there is none
}

// Partial is the error of a load that has left out the faulty parts of its files, and whose value
// is safe to use. [New] fails with it. A reload uses the value and reports the error, because the
// previous value may admit credentials that the files have since revoked.
type Partial struct{ Err error }

func (p Partial) Error() string { return p.Err.Error() }
func (p Partial) Unwrap() error { return p.Err }

func isPartial(err error) bool {
	_, ok := errors.AsType[Partial](err)
	return ok
}

// stamp identifies a version of a file without reading it. Replacing a file by a rename changes the
// stamp.
type stamp struct {
	info os.FileInfo // nil if the file does not exist
}

// isPipe reports whether the file can be read only once.
func (s stamp) isPipe() bool { return s.info != nil && s.info.Mode()&os.ModeNamedPipe != 0 }

// isEmpty reports whether the file, whose name is given, has only blank lines and comments.
func (s stamp) isEmpty(name string) bool {
	if s.info == nil || !s.info.Mode().IsRegular() || s.info.Size() > maxEmptySize {
		return false
	}
	text, err := os.ReadFile(name)
	if err == nil {
		text, err = textfile.Normalize(text)
	}
	return err == nil && textfile.IsBlank(text)
}

func (s stamp) equal(o stamp) bool {
	if s.isPipe() && o.isPipe() {
		return true
	}
	if s.info == nil || o.info == nil {
		return s.info == o.info
	}
	return os.SameFile(s.info, o.info) && s.info.Size() == o.info.Size() &&
		s.info.ModTime().Equal(o.info.ModTime()) && s.info.Mode() == o.info.Mode()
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
// files cannot be loaded, Get logs the error, keeps the previous value, and retries: after two
// seconds, or up to a minute for large files.
func (v *Value[T]) Get() T {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.checking == nil && time.Since(v.checkedAt) >= checkInterval {
		v.startCheck(false)
	}
	v.awaitCheck(checkTimeout)
	return v.value
}

// Reload loads the files immediately, even if they are unchanged. On error, the previous value is
// kept. A [Partial] is only logged.
func (v *Value[T]) Reload() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.awaitCheck(reloadTimeout) {
		v.startCheck(true)
		v.awaitCheck(reloadTimeout)
	}
	if err := v.errLocked(); !isPartial(err) {
		return err
	}
	return nil
}

// Err returns why the value may be out of date: the last attempt to load the files has failed, or
// their file system does not respond. It does not check the files.
func (v *Value[T]) Err() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.errLocked()
}

func (v *Value[T]) errLocked() error {
	if waited := time.Since(v.checkedAt); v.checking != nil && waited >= reloadTimeout {
		return fmt.Errorf("load %q: the file system has not responded for %v: %w", v.files,
			waited.Round(time.Second), os.ErrDeadlineExceeded)
	}
	return v.err
}

// startCheck starts loading the files if they have changed, or if forced is set. The caller holds
// mu, and no check is running.
func (v *Value[T]) startCheck(forced bool) {
	done := make(chan struct{})
	v.checking, v.checkedAt = done, time.Now()
	go func() {
		v.check(forced)
		v.mu.Lock()
		defer v.mu.Unlock()
		v.checking = nil
		close(done)
	}()
}

// awaitCheck waits until no check is running, and returns false if one hangs instead. The caller
// holds mu, which is released during the wait.
func (v *Value[T]) awaitCheck(timeout time.Duration) bool {
	for v.checking != nil {
		done, remaining := v.checking, timeout-time.Since(v.checkedAt)
		if remaining <= 0 {
			return false
		}
		v.mu.Unlock()
		select {
		case <-done:
		case <-time.After(remaining):
		}
		v.mu.Lock()
	}
	return true
}

func (v *Value[T]) check(forced bool) {
	now, stamps := time.Now(), v.statFiles()
	changed := !slices.EqualFunc(stamps, v.stamps, stamp.equal)
	retry := !v.retryAt.IsZero() && !now.Before(v.retryAt)
	if !forced && (!changed && !retry || v.isJustEmptied(stamps, now)) {
		return
	}

	v.stamps, v.retryAt = stamps, time.Time{}
	value, err := v.reload()
	if changed || err == nil {
		v.causes = nil
	}
	usable := err == nil || isPartial(err)
	if !usable && !errors.Is(err, errPipe) {
		v.retryAt = now.Add(retryDelay(stamps, err))
	}

	switch {
	case err == nil:
		v.log.Info("reloaded changed files", "files", v.files)
	case len(v.causes) < maxCauses && !slices.Contains(v.causes, err.Error()):
		v.causes = append(v.causes, err.Error())
		if usable {
			v.log.Warn("reloaded changed files without their faulty parts: fix them, or the next start will fail",
				"err", err)
		} else if !forced { // the caller of Reload reports its error
			v.log.Warn(
				"failed to reload changed files; the previous contents stay in use until the files are fixed",
				"err", err,
			)
		}
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	v.err = err
	if usable {
		v.value = value
	}
}

// isJustEmptied reports whether a file has become empty since the last attempt to load it, less
// than emptyDelay ago.
func (v *Value[T]) isJustEmptied(stamps []stamp, now time.Time) bool {
	for i, s := range stamps {
		if s.equal(v.stamps[i]) || !s.isEmpty(v.files[i]) {
			continue
		}
		if !s.equal(v.emptied) {
			// Checks happen on demand, so the first can come long after the change. But the
			// modification time alone could be in the future, by a file server's clock.
			v.emptied, v.emptiedAt = s, now
			if modified := s.info.ModTime(); modified.Before(now) {
				v.emptiedAt = modified
			}
		}
		return now.Sub(v.emptiedAt) < emptyDelay
	}
	return false
}

// retryDelay returns how long to wait before files are loaded again after the given error.
func retryDelay(stamps []stamp, err error) time.Duration {
	var size int64
	for _, s := range stamps {
		if s.info != nil {
			size += s.info.Size()
		}
	}
	delay := min(time.Duration(size/retryBytesPerSecond), maxRetryDelay/time.Second) * time.Second
	if errors.As(err, new(*os.PathError)) && !errors.Is(err, os.ErrNotExist) {
		return delay // an unreadable file costs no parsing, so small files are retried at each check
	}
	return max(delay, minRetryDelay)
}

func (v *Value[T]) reload() (value T, err error) {
	// A second read of a pipe would block, or return nothing.
	if i := slices.IndexFunc(v.stamps, stamp.isPipe); i >= 0 {
		return value, fmt.Errorf("reload %q: %s %w", v.files, v.files[i], errPipe)
	}
	if value, err = v.load(); err != nil {
		return value, fmt.Errorf("load %q: %w", v.files, err)
	}
	return value, nil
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
