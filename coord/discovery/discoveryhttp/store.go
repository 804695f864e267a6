package discoveryhttp

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

// Storage makes registrations survive a restart of the process for the rest of their TTL. A Handler
// restores them in the background, except those that another process has taken over. Storage errors
// are logged and retried; they never fail a request.
//
// A registration is saved in the background, so a crash can lose the latest changes. A DELETE, the
// opening of a session, [New] and [Handler.Close] wait for the disk, but for at most a second. If
// the process ends while its disk is stalled, a restart can therefore restore a deleted instance.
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

	now  func() timestamp // if nil, systemTime
	disk atomicfile.FS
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
	// diskTimeout is how long a caller waits for the disk.
	diskTimeout = time.Second
	// maxRoundSaves is the number of files that a round saves concurrently. It limits the delay of
	// a removal, and the threads that a stalled disk blocks.
	maxRoundSaves = 32
)

var errDiskStalled = fmt.Errorf("the disk has not responded within %v", diskTimeout)

// store keeps one file per registration, and the IDs of the sessions that may own their znodes. Its
// methods may be called concurrently.
//
// Any access to a stalled disk blocks, so only the store's writer goroutine uses the disk, and
// never while it holds mu. The other methods queue changes. A file has at most one queued change,
// which a later one replaces, so the queue does not grow with the renewals during a stall.
//
// The writer works in rounds, and only while it holds the directory's lock. A round performs all
// removals, stores the session IDs, releases the callers of flush, and then saves a few files. A
// round begins after the previous one has ended, so a removal either replaces a queued save or
// follows it. A save therefore never recreates a deleted file.
type store struct {
	Storage

	wake     notify.Signal // starts a round
	done     chan struct{} // closed when the writer has released the directory
	warnings rate.Sometimes

	// These fields belong to the writer.
	lock      *flock.Flock
	attempted bool // acquire has been called

	mu sync.Mutex // guards the fields below
	// files has an entry for each registration's file that may exist, once isOpen is set. It holds
	// the request in that file, or nil if that is unknown.
	files  map[string]*request
	isOpen bool // only the writer sets it

	// The queue. A file is in at most one of these maps.
	saves    map[string]*fileChange
	removals map[string]*fileChange
	failed   map[string]*fileChange // changes that wait for a retry
	retrying bool                   // rounds repeat failed work, until it fails again

	sessions      []tiers.SessionID // oldest first
	sessionsDirty bool              // sessions differs from its file

	flushed chan struct{} // closed by the next round; nil if no caller waits
	stalled bool          // a wait has timed out during the current round
	closing bool
}

// fileChange is a queued save or removal of a registration's file.
type fileChange struct {
	path    string
	service string
	request *request // nil for a removal; immutable
	until   time.Time
}

// newStore returns the on-disk store for registrations, or nil if no directory is configured. The
// caller must call start.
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
		Storage: cfg, wake: notify.NewSignal(), done: make(chan struct{}),
		warnings: rate.Sometimes{Interval: warnInterval},
		lock:     flock.New(filepath.Join(cfg.Dir, lockName), flock.SetPermissions(0o600)),
		files:    make(map[string]*request), saves: make(map[string]*fileChange),
		removals: make(map[string]*fileChange), failed: make(map[string]*fileChange),
	}
}

// start starts the writer, and waits for its first attempt to open the directory. Once an attempt
// succeeds, the writer calls loaded with the stored registrations, including expired ones.
func (s *store) start(loaded func([]*record)) {
	s.retrying, s.flushed = true, make(chan struct{})
	opened := s.flushed
	go s.run(loaded)
	s.await(opened)
}

// path returns the file name for a registration. It hashes the service name and instance ID, which
// may be too long for a file name or differ only in case.
func (s *store) path(at instanceKey) string {
	sum := sha256.Sum256([]byte(at.service + "/" + at.id))
	return filepath.Join(s.Dir, fmt.Sprintf("%x%s", sum[:16], recordSuffix))
}

// save queues the request and the deadline of a registration.
func (s *store) save(at instanceKey, q *request, until time.Time) {
	s.enqueue(&fileChange{s.path(at), at.service, q, until})
}

// remove queues the removal of a registration's file.
func (s *store) remove(at instanceKey) { s.enqueue(&fileChange{path: s.path(at)}) }

func (s *store) enqueue(c *fileChange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.saves, c.path)
	delete(s.removals, c.path)
	delete(s.failed, c.path)
	switch _, mayExist := s.files[c.path]; {
	case c.request != nil:
		s.saves[c.path] = c
	case mayExist || !s.isOpen:
		s.removals[c.path] = c
	}
	s.wake.Set()
}

// isQueued reports whether the file at path has a queued change. The caller must hold mu.
func (s *store) isQueued(path string) bool {
	return s.saves[path] != nil || s.removals[path] != nil || s.failed[path] != nil
}

// isOutdated reports whether a change to a registration has been queued, but not begun.
func (s *store) isOutdated(at instanceKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isQueued(s.path(at))
}

// addSession stores a session's ID before the session creates any znode, so that a later process
// recognizes those znodes as its own. It waits like flush.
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

// flush waits until the queued removals and the session IDs would survive a power failure, unless
// the disk fails or stalls.
func (s *store) flush() {
	s.mu.Lock()
	if s.flushed == nil {
		s.flushed = make(chan struct{})
	}
	flushed := s.flushed
	s.mu.Unlock()
	s.await(flushed)
}

// await wakes the writer, and waits up to diskTimeout for it to close done. After a timeout, no
// caller waits until the round has ended, so that a request with several steps waits only once.
func (s *store) await(done <-chan struct{}) {
	s.wake.Set()
	s.mu.Lock()
	stalled := s.stalled
	s.mu.Unlock()
	if stalled {
		return
	}

	select {
	case <-done:
		return
	case <-time.After(diskTimeout):
	}
	s.warn(errDiskStalled)
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-done: // the round may have ended, and nothing would clear the flag
	default:
		s.stalled = true
	}
}

// retry makes the writer repeat whatever has failed, including the opening of the directory.
func (s *store) retry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isOpen || len(s.failed) > 0 || s.sessionsDirty {
		s.retrying = true
		s.wake.Set()
	}
}

func (s *store) warn(err error) {
	s.warnings.Do(func() {
		s.Logger.Warn("cannot store HTTP registrations; a restart may lose recent changes",
			"dir", s.Dir, "err", err)
	})
}

// close stores the queued changes, and releases the directory to the next process. A system call
// cannot be interrupted, so after diskTimeout it leaves the writer to do that later.
func (s *store) close() {
	s.mu.Lock()
	s.closing, s.retrying, s.stalled = true, true, false
	s.mu.Unlock()
	s.await(s.done)
}
