package discoveryhttp

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/tiers"
)

// Storage makes registrations survive a restart of the process for the rest of their TTL. A Handler
// restores them in the background, except those that another process has taken over. Storage errors
// are logged and retried; they never fail a request.
//
// Until the restarted process reaches a member, a PUT or DELETE of a stored registration returns
// 503, but is recorded and applied later. A registration is restored even if the cluster has a new
// ID, or if it was deleted through another process meanwhile. A corrupt file is discarded with a
// warning. A power failure can lose the latest renewals and load updates, so a TTL may end early.
// Changing the clock can alter a TTL or discard a registration.
//
// No client credentials are stored. An agent restores registrations under its own ACL identity, as
// it created them. A member restores an admin user's registrations with that user's permissions.
type Storage struct {
	// Dir is a directory for the exclusive use of the Handler, which creates it if necessary. If
	// empty, registrations are kept only in memory.
	Dir string
	// Logger receives storage errors. If nil, they are discarded.
	Logger *slog.Logger

	now func() timestamp // if nil, systemTime
}

const (
	lockName     = "lock"
	sessionsName = "sessions"
	recordSuffix = ".instance"

	// maxFileSize limits the size of a registration file that is read. It allows for JSON escapes,
	// which can make a request six times as long.
	maxFileSize = 8 * maxBody
	// maxSessions is the number of session IDs of earlier processes that are kept on disk, to
	// recognize their znodes. It suffices even if the process restarts twice a second until its
	// first session expires.
	maxSessions = 64
	// warnInterval rate-limits warnings about write errors.
	warnInterval = time.Minute
)

var errStoreClosed = errors.New("the directory that stores HTTP service registrations is not open")

// store keeps one file per registration, and the IDs of the sessions that may own their znodes. It
// writes only while it holds the directory's lock. Its methods may be called concurrently, but not
// for the same registration.
type store struct {
	Storage

	lock      *flock.Flock
	isOpen    atomic.Bool
	attempted bool // acquire has been called; used only by acquire
	warnings  rate.Sometimes

	mu            sync.Mutex
	sessions      []tiers.SessionID   // oldest first; guarded by mu
	sessionsDirty bool                // sessions differs from its file; guarded by mu
	obsolete      map[string]struct{} // files that are yet to be removed; guarded by mu
}

// newStore returns the on-disk store for registrations, or nil if no directory is configured.
func newStore(cfg Storage) *store {
	if cfg.Dir == "" {
		return nil
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.now == nil {
		cfg.now = systemTime
	}
	return &store{
		Storage: cfg, obsolete: make(map[string]struct{}), warnings: rate.Sometimes{Interval: warnInterval},
		lock: flock.New(filepath.Join(cfg.Dir, lockName), flock.SetPermissions(0o600)),
	}
}

// open locks the storage directory and returns the registrations in it, including expired ones. If
// it fails, it logs the error and can be called again.
func (s *store) open() []*record {
	entries, err := s.acquire()
	if err != nil {
		s.warn(err)
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var records []*record
	for _, e := range entries {
		path := filepath.Join(s.Dir, e.Name())
		var err error
		switch _, obsolete := s.obsolete[path]; {
		case obsolete:
		case e.Name() == sessionsName:
			err = s.loadSessions(path)
		case strings.HasSuffix(e.Name(), recordSuffix):
			var r *record
			if r, err = s.loadRecord(path); err == nil {
				records = append(records, r)
			}
		case strings.Contains(e.Name(), recordSuffix), strings.HasPrefix(e.Name(), sessionsName+"."):
			s.obsolete[path] = struct{}{} // a temporary file of an interrupted write
		}
		if err != nil {
			s.Logger.Warn("discarding unreadable HTTP registration file", "file", path, "err", err)
			s.obsolete[path] = struct{}{}
		}
	}
	delete(s.obsolete, filepath.Join(s.Dir, sessionsName)) // the next session overwrites it
	s.isOpen.Store(true)
	return records
}

// acquire locks and lists the storage directory. It rejects a read-only directory, which may still
// hold registrations that their clients have deleted.
func (s *store) acquire() ([]fs.DirEntry, error) {
	mkdir := os.MkdirAll
	if s.attempted {
		mkdir = os.Mkdir // a retry must not recreate a data directory that has been deleted
	}
	s.attempted = true
	if err := mkdir(s.Dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	switch locked, err := s.lock.TryLock(); {
	case err != nil:
		return nil, err
	case !locked:
		return nil, errors.New("the HTTP registration directory is in use by another process")
	}
	probe, err := os.CreateTemp(s.Dir, ".probe"+recordSuffix+"-*")
	if err == nil {
		err = errors.Join(probe.Close(), os.Remove(probe.Name()))
	}
	if err != nil && !freespace.IsFull(err) { // a full disk still allows deletions
		return nil, err
	}
	return os.ReadDir(s.Dir)
}

// loadSessions reads the session IDs of previous processes. The caller must hold mu.
func (s *store) loadSessions(path string) error {
	data, err := readFile(path)
	if err != nil {
		return err
	}
	var previous []tiers.SessionID
	if err := decodeLine(data, &previous); err != nil {
		return err
	}
	s.sessions = append(previous, s.sessions...)
	return nil
}

func (s *store) loadRecord(path string) (*record, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	r, err := decodeRecord(data, s.now())
	if err == nil && s.path(r.key()) != path {
		err = errors.New("the name of the saved registration file does not match the instance in it")
	}
	return r, err
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxFileSize))
}

func replaceFile(path string, data []byte) error {
	return atomicfile.IgnoreDirSync(atomicfile.WriteFile(path, data, 0o600))
}

// path returns the file name for a registration. It hashes the service name and instance ID, which
// may be too long for a file name or differ only in case.
func (s *store) path(at instanceKey) string {
	sum := sha256.Sum256([]byte(at.service + "/" + at.id))
	return filepath.Join(s.Dir, fmt.Sprintf("%x%s", sum[:16], recordSuffix))
}

func (s *store) leaseLine(q *request, until time.Time) []byte {
	return encodeLine(&lease{s.now(), time.Until(until), q.Load}, leaseSize)
}

// save atomically replaces a registration's file. If that fails, it removes the outdated file.
func (s *store) save(at instanceKey, q *request, until time.Time) error {
	if !s.isOpen.Load() {
		return errStoreClosed
	}
	path := s.path(at)
	s.mu.Lock()
	delete(s.obsolete, path)
	s.mu.Unlock()
	data := append(s.leaseLine(q, until), encodeLine(&record{Service: at.service, Request: q}, 0)...)
	err := replaceFile(path, data)
	if err != nil {
		s.warn(err)
		s.remove(at)
	}
	return err
}

// renew overwrites the remaining TTL in a registration's file. It does not sync: losing the write
// in a power failure only makes the registration expire earlier.
func (s *store) renew(at instanceKey, q *request, until time.Time) error {
	f, err := os.OpenFile(s.path(at), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(s.leaseLine(q, until))
	return errors.Join(err, f.Close())
}

// remove deletes a registration's file. If that fails, the next flush retries it.
func (s *store) remove(at instanceKey) {
	path := s.path(at)
	if s.isOpen.Load() {
		err := os.Remove(path)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return
		}
		s.warn(err)
	}
	if _, err := os.Lstat(path); err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.obsolete[path] = struct{}{}
	}
}

// sync flushes the storage directory to disk, so that deleted registrations stay deleted after a
// power failure.
func (s *store) sync() {
	if err := atomicfile.SyncDir(s.Dir); err != nil {
		s.warn(err)
	}
}

// addSession stores a session's ID before the session creates any znode, so that a later process
// recognizes those znodes as its own.
func (s *store) addSession(id tiers.SessionID) {
	s.mu.Lock()
	s.sessions = append(s.sessions[max(len(s.sessions)+1-maxSessions, 0):], id)
	s.sessionsDirty = true
	s.mu.Unlock()
	s.flush()
}

// hasSession reports whether the given session was opened by this process or by an earlier one with
// the same storage directory.
func (s *store) hasSession(id tiers.SessionID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.sessions, id)
}

// flush removes obsolete files and saves the session IDs if they have changed.
func (s *store) flush() {
	if !s.isOpen.Load() {
		return
	}
	var failed error
	s.mu.Lock()
	for path := range s.obsolete {
		if err := os.Remove(path); err == nil || errors.Is(err, fs.ErrNotExist) {
			delete(s.obsolete, path)
		} else {
			failed = err
		}
	}
	if s.sessionsDirty {
		err := replaceFile(filepath.Join(s.Dir, sessionsName), encodeLine(s.sessions, 0))
		s.sessionsDirty, failed = err != nil, errors.Join(failed, err)
	}
	s.mu.Unlock()
	if failed != nil {
		s.warn(failed)
	}
}

func (s *store) warn(err error) {
	s.warnings.Do(func() {
		s.Logger.Warn("cannot store HTTP registrations; a restart may lose recent changes",
			"dir", s.Dir, "err", err)
	})
}

// close releases the directory to the next process.
func (s *store) close() {
	s.flush()
	s.isOpen.Store(false)
	if err := s.lock.Close(); err != nil {
		s.warn(err)
	}
}
