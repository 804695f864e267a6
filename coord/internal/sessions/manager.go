// Package sessions is the session table of one member: who is attached here, who may attach, and
// when a session ends.
//
// # Local first
//
// A session is an entry in the table of the member that opened it, and costs no quorum write. It is
// opened in a tier (by a txn with tiers.OpOpenSession that travels ahead of the create) before its
// first ephemeral there. Once it is opened in the replicated tree, an entry of the log ends it; in
// the other trees (see Tree) this table does. A session that is local only ends when this member
// has not heard of it for its timeout, and was in touch with the others all that time.
//
// # One life
//
// A session that owns something, on whatever route, is listed in the replicated tree, in the
// background: see register.go. Its end is an entry of the log, for all that it owns.
//
// # Moving
//
// The password is an HMAC of the id under the cluster's key: every member can check it. It proves
// who, not that the session lives. The replicated tree knows that of all sessions that own
// something. Of another one, a member says that it holds it, and hands it over, or that it has
// ended there. If nobody knows of an end, as members have started again, the session goes on.
//
// # Concurrency
//
// Manager.mu guards the table and is never held while a tier, a peer or a holder's cut is called.
// Holders are cut, and sessions closed in the other trees, by the one goroutine that runs the
// tasks, in the order in which they came up: so neither the goroutine that applies the log nor an
// Attach ever waits for a holder or for a disk.
package sessions

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// State is what the replicated tree knows of a session.
type State uint8

const (
	Unknown State = iota
	Live
	Ended
)

// Replicated is what the manager needs of the replicated tree, which is that of the cluster's log.
type Replicated interface {
	tiers.Tier
	// Number is this member's number and incarnation; ok is false until it is registered.
	Number() (member, incarnation uint32, ok bool)
	// Key is the cluster's secret; nil until there is one.
	Key() []byte
	// SessionState is what this member's tree knows; hosted tells whether the session is attached
	// to this start of this member.
	SessionState(id tiers.SessionID) (s State, hosted bool)
	// Owns tells whether the session has ephemerals in the replicated tree, as far as this member's
	// copy knows.
	Owns(id tiers.SessionID) bool
	// Zxid is what this member has applied.
	Zxid() tiers.Zxid
	// Freshness is how old what this member knows may be; known is false until it has caught up
	// once since its start.
	Freshness() (age time.Duration, known bool)
	// Renewed is the latest touch that a majority has heard of.
	Renewed(id tiers.SessionID) time.Time
	// ReadOnly tells that there has been no majority for longer than an election takes.
	ReadOnly() bool
	// ReadOnlyChanged is closed at the next change of ReadOnly.
	ReadOnlyChanged() <-chan struct{}
	// RefusesLate tells that the log looks at tiers.Op.AsOf.
	RefusesLate() bool
	// OnSessionEnd and OnSessionMove call f from the goroutine that applies.
	OnSessionEnd(f func(tiers.SessionID))
	OnSessionMove(f func(Move))
}

// Config is what New needs.
type Config struct {
	Replicated Replicated
	Trees      []Tree // the others in which sessions own ephemerals; at most MaxTrees
	Router     Router // what clients use: every txn goes to it
	Peers      Peers  // nil for a member alone
	Logger     *slog.Logger
	// LastAlive is when this member's previous start was last known to run; zero if it is not
	// known. Local sessions of that start can still be attached within their timeout.
	LastAlive time.Time
	// Guests are the local sessions that the previous start kept though it had not opened them:
	// what its Guests returned last.
	Guests []tiers.SessionID
	// Checkpoint identifies owners until the member has caught up. If nil, ownership is unknown
	// until then.
	Checkpoint *Checkpoint
	// Tick is the grain of expiry. Timeouts are clamped to Min..Max, until SetTimeouts.
	Tick, Min, Max time.Duration
}

var _ tiers.SafeSessions = (*Manager)(nil)

// Manager implements tiers.SafeSessions; Tier wraps the router. Its methods may be called
// concurrently.
type Manager struct {
	cfg        Config
	log        *slog.Logger
	knownTrees // constant
	timeouts   atomic.Pointer[timeouts]

	mu       sync.Mutex
	sessions map[tiers.SessionID]*session // guarded by mu; those attached or kept here
	// moved are the sessions that went from here to another member. Guarded by mu.
	moved  map[tiers.SessionID]note
	over   endings // guarded by mu
	strays strays  // guarded by mu
	// attaching are those that are being fetched from elsewhere; each is closed when that is over.
	// Guarded by mu.
	attaching  map[tiers.SessionID]chan struct{}
	counter    uint32    // guarded by mu; of ids
	generation uint64    // guarded by mu; of the latest attachment
	ticked     time.Time // guarded by mu; the last tick
	away       time.Time // guarded by mu; until when the others may have done without this member
	tasks      []func()  // guarded by mu; run in order, without locks
	closed     bool      // guarded by mu

	seal sync.Mutex
	key  []byte                 // the cluster's; nil until it is known. Guarded by seal
	mac  hash.Hash              // under key. Guarded by seal
	room [sha256.Size + 40]byte // for what mac takes and gives. Guarded by seal

	wake notify.Signal // tells run of tasks; capacity 1
	stop context.CancelFunc
	work sync.WaitGroup // run
}

// session is one entry. Its fields are guarded by Manager.mu, but for latest and order.
type session struct {
	id         tiers.SessionID
	timeout    time.Duration
	touched    time.Time
	generation uint64      // of the attachment
	cut        func(error) // of the holder; nil: detached
	// opened are the trees in which the session was opened, or is being opened; none for most
	// sessions.
	opened trees
	// unsure are those of opened that have not taken the session over: it is opened there again
	// before its next ephemeral.
	unsure trees
	// loggedAt is when the opening in the replicated tree was sent: the log cannot end the session
	// before loggedAt plus timeout.
	loggedAt time.Time
	// ending: Close was called; nothing more is accepted.
	ending bool
	// owed: it was closed in read-only mode, and the replicated tree has not confirmed that yet;
	// telling: it is being told.
	owed, telling bool
	// unlisted: the replicated tree is still to be told that the session is here. See register.go.
	unlisted bool
	// doubted is when it came here, if this member could not know then whether the replicated tree
	// has it, and it owned nothing; else zero.
	doubted time.Time
	ownership
	// asOf is the state of the replicated tree as of which its client is here, 0: not known; since
	// is the last commit that has said so, 0: none. See moves.go.
	asOf, since tiers.Zxid
	asked       bool // another member has asked for it since, as its client came there
	// latest is the session's last write; nil once it is known to be answered. Not guarded.
	latest atomic.Pointer[tiers.Pending]

	// order is held from looking at opened until the opening is submitted, so that no ephemeral
	// create overtakes it, and by Close. Taken before Manager.mu.
	order sync.Mutex
}

// note says where a session went.
type note struct {
	to      string // member name; empty: the log moved it, and knows
	at      time.Time
	timeout time.Duration // of the session, if it was given to that member
	told    bool          // it was not given: that member said that it keeps it
}

// New starts the table.
func New(c Config) *Manager {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	m := &Manager{
		cfg: c, log: c.Logger, sessions: make(map[tiers.SessionID]*session),
		moved:     make(map[tiers.SessionID]note),
		over:      make(endings),
		strays:    make(strays),
		attaching: make(map[tiers.SessionID]chan struct{}),
		ticked:    time.Now(), wake: notify.NewSignal(),
	}
	m.knownTrees = know(c.Replicated, c.Trees)
	m.SetTimeouts(c.Min, c.Max)
	// The ids of a start follow each other from anywhere in the first half: clusters that were made
	// from one backup, or from copies of one directory, shall not give the same.
	var chance [4]byte
	rand.Read(chance[:])
	m.counter = binary.BigEndian.Uint32(chance[:]) >> 5
	ctx, cancel := context.WithCancel(context.Background())
	m.stop = cancel
	c.Replicated.OnSessionEnd(m.endedInLog)
	c.Replicated.OnSessionMove(m.movedInLog)
	m.work.Go(func() { m.run(ctx) })
	return m
}

// run runs the tasks and the ticks until ctx ends. Stop waits for it.
func (m *Manager) run(ctx context.Context) {
	tick := time.NewTicker(m.cfg.Tick)
	defer tick.Stop()
	for {
		changed := m.cfg.Replicated.ReadOnlyChanged()
		select {
		case <-ctx.Done():
			return
		case <-changed:
			m.settle()
		case <-m.wake:
		case <-tick.C:
			m.expire(time.Now())
			m.settle()
		}
		m.runTasks()
	}
}

func (m *Manager) runTasks() {
	for {
		m.mu.Lock()
		tasks := m.tasks
		m.tasks = nil
		if m.closed {
			tasks = nil
		}
		m.mu.Unlock()
		if len(tasks) == 0 {
			return
		}
		for _, f := range tasks {
			f()
		}
	}
}

// later has f run by the goroutine of the tasks. Callers hold mu.
func (m *Manager) later(f func()) {
	m.tasks = append(m.tasks, f)
	m.wake.Set()
}

// Stop lets go of all sessions without ending them; holders are not told.
func (m *Manager) Stop() {
	m.mu.Lock()
	m.closed = true
	clear(m.sessions)
	m.mu.Unlock()
	m.stop()
	m.work.Wait()
}

// timeouts are the shortest and the longest that a session may have.
type timeouts struct{ min, max time.Duration }

// SetTimeouts changes what the timeouts of new sessions are clamped to, and of those that are
// attached again.
func (m *Manager) SetTimeouts(shortest, longest time.Duration) {
	m.timeouts.Store(&timeouts{shortest, longest})
}

func (m *Manager) clamp(d time.Duration) time.Duration {
	t := m.timeouts.Load()
	return min(max(d, t.min), t.max)
}

// password proves a session id to any member of the cluster.
func (m *Manager) password(id tiers.SessionID) (p [16]byte, err error) {
	m.seal.Lock()
	defer m.seal.Unlock()
	switch key := m.cfg.Replicated.Key(); {
	case len(key) == 0:
		return p, fmt.Errorf("%w: the cluster has not been formed yet", tiers.ErrUnavailable)
	case !bytes.Equal(key, m.key):
		m.key, m.mac = key, hmac.New(sha256.New, key)
	}
	m.mac.Reset()
	b := strconv.AppendInt(append(m.room[:0], "strata session "...), int64(id), 10)
	_, _ = m.mac.Write(b) // never fails: hash.Hash's doc
	copy(p[:], m.mac.Sum(b[:0]))
	return p, nil
}

// newID draws an id that no session ever had. Callers hold mu.
func (m *Manager) newID() (tiers.SessionID, error) {
	member, incarnation, ok := m.cfg.Replicated.Number()
	if !ok {
		return 0, fmt.Errorf("%w: this member is not registered with the cluster yet",
			tiers.ErrUnavailable)
	}
	m.counter++
	id, ok := tiers.NewSessionID(member, incarnation, m.counter)
	if !ok {
		return 0, fmt.Errorf(
			"%w: the session ids of this start are used up: start the member again",
			tiers.ErrUnavailable,
		)
	}
	return id, nil
}

var errStopped = &tiers.OpError{Op: "session", Err: tiers.ErrClosed}

// Open starts a session here.
func (m *Manager) Open(
	_ context.Context, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	m.mu.Lock()
	stopped := m.closed
	id, err := m.newID()
	m.mu.Unlock()
	if stopped {
		return tiers.Lease{}, errStopped
	}
	var p [16]byte
	if err == nil {
		p, err = m.password(id)
	}
	if err != nil {
		return tiers.Lease{}, &tiers.OpError{Op: "session", Err: err}
	}
	asOf := stateOf(m.cfg.Replicated)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return tiers.Lease{}, errStopped
	}
	s := m.admit(id, m.clamp(timeout), cut)
	s.asOf = asOf
	return tiers.Lease{ID: id, Password: p, Timeout: s.timeout, Grip: s.generation}, nil
}

// admit enters a session with its holder; an earlier holder is cut. Callers hold mu.
func (m *Manager) admit(id tiers.SessionID, timeout time.Duration, cut func(error)) *session {
	s := m.sessions[id]
	if s == nil {
		s = &session{id: id}
		m.sessions[id] = s
	} else if old := s.cut; old != nil {
		m.later(func() { old(tiers.ErrSessionMoved) })
	}
	m.generation++
	s.timeout, s.touched, s.generation, s.cut = timeout, time.Now(), m.generation, cut
	s.asked = false
	delete(m.moved, id)
	delete(m.over, id)
	return s
}

// Touch notes that the session's client was heard of.
func (m *Manager) Touch(id tiers.SessionID) {
	m.mu.Lock()
	s := m.sessions[id]
	if s != nil {
		s.touched = time.Now()
	}
	var opened trees
	if s != nil {
		opened = s.opened
	}
	m.mu.Unlock()
	m.touch(id, opened)
}

// Detach lets the session live on without a holder.
func (m *Manager) Detach(l tiers.Lease) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.sessions[l.ID]; s != nil && s.generation == l.Grip {
		s.cut = nil
	}
}

// Heard tells when the session's holder here was last heard of. Zero: it has none. It may be kept
// here for a while after its client has gone, to another member perhaps. closed: the client has
// closed it here, and the replicated tree may not know that yet.
func (m *Manager) Heard(id tiers.SessionID) (at time.Time, closed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions[id]
	if s == nil {
		return at, false
	}
	if s.cut != nil {
		at = s.touched
	}
	return at, s.ending
}

// Stats counts the sessions kept here, and those of them that were opened in the replicated tree.
func (m *Manager) Stats() (sessions, opened int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sessions {
		if s.opened.has(replicated) {
			opened++
		}
	}
	return len(m.sessions), opened
}

// Each calls f with the sessions kept here, and when their clients were last heard. f runs under
// the manager's lock: it must be quick and not call the manager.
func (m *Manager) Each(f func(id tiers.SessionID, timeout time.Duration, heard time.Time)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sessions {
		f(s.id, s.timeout, s.touched)
	}
}

// Guests are the local sessions kept here that this start has not opened: they came from elsewhere,
// or from before. Sorted.
func (m *Manager) Guests() (ids []tiers.SessionID) {
	m.mu.Lock()
	for id, s := range m.sessions {
		if !m.opened(id) && (!s.opened.has(replicated) || s.unlisted) && !s.ending {
			ids = append(ids, id)
		}
	}
	m.mu.Unlock()
	slices.Sort(ids)
	return ids
}
