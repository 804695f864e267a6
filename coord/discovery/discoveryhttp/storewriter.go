package discoveryhttp

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

// This file is the writer of a store, which describes its rounds.

// round is the work that the writer has taken from the queue.
type round struct {
	removals, saves []*fileChange
	sessions        []tiers.SessionID // nil if they are unchanged
	flushed         chan struct{}     // nil if no caller waits
}

// run is the writer's goroutine. It ends when the store is closing, and has no work left but that
// which fails.
func (s *store) run(loaded func([]*record)) {
	defer close(s.done)
	for closing := false; !closing; {
		<-s.wake
		s.mu.Lock()
		closing = s.closing
		opens := !s.isOpen && s.retrying && !closing
		s.mu.Unlock()

		if opens {
			if records, err := s.open(); err == nil {
				loaded(records)
			} else {
				s.warn(err)
			}
		}
		for s.writeRound() {
		}
	}
	if err := s.lock.Close(); err != nil {
		s.warn(err)
	}
}

// writeRound performs one round, and reports whether it has changed or tried to change a
// registration's file.
func (s *store) writeRound() bool {
	r := s.takeRound()
	for _, c := range r.removals {
		s.finish(c, s.removeFile(c.path))
	}
	if r.sessions != nil {
		s.writeSessions(r.sessions)
	}
	if r.flushed != nil {
		if s.isOpen {
			s.syncDir()
		}
		close(r.flushed)
	}

	var saving sync.WaitGroup
	for _, c := range r.saves {
		saving.Go(func() { s.finish(c, s.saveFile(c)) })
	}
	saving.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.stalled = false
	return len(r.removals)+len(r.saves) > 0
}

// takeRound removes the work of the next round from the queue.
func (s *store) takeRound() (r round) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.flushed, s.flushed = s.flushed, nil
	r.removals = slices.Collect(maps.Values(s.removals))
	clear(s.removals)
	if !s.isOpen {
		s.retrying = false
		return r
	}

	if s.sessionsDirty && (s.retrying || r.flushed != nil) {
		r.sessions, s.sessionsDirty = slices.Clone(s.sessions), false
	}
	take := func(queue map[string]*fileChange) {
		for path, c := range queue {
			if len(r.saves) == maxRoundSaves {
				return
			}
			delete(queue, path)
			if c.request == nil {
				r.removals = append(r.removals, c)
				continue
			}
			r.saves = append(r.saves, c)
			if _, known := s.files[path]; !known {
				s.files[path] = nil // a removal that is queued from now on must follow the save
			}
		}
	}
	if s.retrying {
		take(s.failed)
	}
	take(s.saves)
	return r
}

// finish records the result of a change. A failed change waits for a retry, unless it has been
// replaced.
func (s *store) finish(c *fileChange, err error) {
	s.mu.Lock()
	switch {
	case err == nil && c.request == nil:
		delete(s.files, c.path)
	case err == nil:
		s.files[c.path] = c.request
	default:
		s.files[c.path], s.retrying = nil, false
		if !s.isQueued(c.path) {
			s.failed[c.path] = c
		}
	}
	s.mu.Unlock()
	if err != nil && !errors.Is(err, errStoreClosed) { // the failure to open has been logged
		s.warn(err)
	}
}

var errStoreClosed = errors.New("the directory that stores HTTP service registrations is not open")

// removeFile removes a file if it exists. Without the directory's lock, it only checks for the
// file.
func (s *store) removeFile(path string) error {
	if !s.isOpen {
		if _, err := os.Lstat(path); err == nil {
			return errStoreClosed
		}
		return nil
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// saveFile renews a registration's file, or replaces it atomically. If that fails, it removes the
// outdated file.
func (s *store) saveFile(c *fileChange) error {
	s.mu.Lock()
	stored := s.files[c.path]
	s.mu.Unlock()
	line := encodeLine(&lease{s.now(), time.Until(c.until), c.request.Load}, leaseSize)
	if stored != nil && stored.sameExceptLoad(c.request) && renewFile(c.path, line) == nil {
		return nil
	}

	err := s.replaceFile(c.path, append(line, encodeLine(&record{Service: c.service, Request: c.request}, 0)...))
	if err != nil {
		return errors.Join(err, s.removeFile(c.path))
	}
	return nil
}

// renewFile overwrites the remaining TTL in a registration's file. It does not sync: losing the
// write in a power failure only makes the registration expire earlier.
func renewFile(path string, leaseLine []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(leaseLine)
	return errors.Join(err, f.Close())
}

func (s *store) replaceFile(path string, data []byte) error {
	return atomicfile.IgnoreDirSync(s.disk.WriteFile(path, data, 0o600))
}

func (s *store) writeSessions(sessions []tiers.SessionID) {
	if err := s.replaceFile(filepath.Join(s.Dir, sessionsName), encodeLine(sessions, 0)); err != nil {
		s.mu.Lock()
		s.sessionsDirty, s.retrying = true, false
		s.mu.Unlock()
		s.warn(err)
	}
}

// syncDir flushes the storage directory to disk, so that deleted registrations stay deleted after a
// power failure.
func (s *store) syncDir() {
	if err := s.disk.SyncDir(s.Dir); err != nil {
		s.warn(err)
	}
}
