package memtier

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"maps"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Sessions is the session table of a single-member cluster. It works with any [tiers.Tier], such as
// a [Tier] or a Router over several.
//
// A session exists only in the table until its first ephemeral create through [Sessions.Tier],
// which opens it in the tree that serves that path. When a session expires, the table closes it in
// every tree in which it was opened.
type Sessions struct {
	tier     tiers.Tier
	min, max time.Duration
	timers   timers

	mu     sync.Mutex
	live   map[tiers.SessionID]*session // guarded by mu
	last   uint32                       // counter of the last session ID issued; guarded by mu
	closed bool                         // guarded by mu
}

// session is a live session. Sessions.mu guards its fields, except for order.
type session struct {
	id         tiers.SessionID
	password   [16]byte
	timeout    time.Duration
	generation uint64
	onLoss     func(error) // notifies the holder of session loss; nil while detached
	// opened maps each tier with which the session is registered to a path that the tier serves.
	opened map[tiers.Tier]string

	// order is held while the session is being opened in a tree, so that no ephemeral create
	// overtakes the open. It must be acquired before Sessions.mu.
	order sync.Mutex
}

var _ tiers.SafeSessions = (*Sessions)(nil)

// NewSessions returns an empty session table for t. Session timeouts are clamped to the range from
// minTimeout to maxTimeout. The caller must call [Sessions.Stop].
func NewSessions(t tiers.Tier, minTimeout, maxTimeout time.Duration) *Sessions {
	s := &Sessions{
		tier: t,
		min:  minTimeout,
		max:  maxTimeout,
		live: make(map[tiers.SessionID]*session),
	}
	s.timers.expired = s.expire
	s.watchEnds(t)
	return s
}

// endReporter is a tier that ends sessions by itself, and reports each of them.
type endReporter interface {
	OnSessionEnd(f func(tiers.SessionID))
}

var _ endReporter = (*Tier)(nil)

// watchEnds removes sessions that the tier ends by itself, if the tier reports them.
func (s *Sessions) watchEnds(t tiers.Tier) {
	if t, ok := t.(endReporter); ok {
		// The callback runs while the tree is being modified, so notify the session's client from
		// another goroutine.
		t.OnSessionEnd(func(id tiers.SessionID) {
			s.mu.Lock()
			x := s.live[id]
			onLoss := s.forget(x)
			s.mu.Unlock()
			if onLoss != nil {
				s.timers.run(func() { onLoss(tiers.ErrSessionExpired) })
			}
		})
	}
}

// Stop stops the expiry timers and makes later requests fail with ErrClosed. It neither ends
// sessions nor notifies their holders.
func (s *Sessions) Stop() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.timers.close()
}

// Open starts a session.
func (s *Sessions) Open(
	_ context.Context, timeout time.Duration, onLoss func(error),
) (tiers.Lease, error) {
	x := &session{
		timeout:    s.clamp(timeout),
		generation: 1,
		onLoss:     onLoss,
		opened:     make(map[tiers.Tier]string),
	}
	rand.Read(x.password[:]) // never fails: see crypto/rand
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return tiers.Lease{}, &tiers.OpError{Op: "session", Err: tiers.ErrClosed}
	}
	s.last++
	id, ok := tiers.NewSessionID(origin.Member, origin.Incarnation, s.last)
	if !ok {
		return tiers.Lease{}, &tiers.OpError{Op: "session", Err: tiers.ErrUnavailable}
	}
	x.id = id
	s.live[id] = x
	s.timers.start(id, x.timeout)
	return x.lease(), nil
}

func (x *session) lease() tiers.Lease {
	return tiers.Lease{ID: x.id, Password: x.password, Timeout: x.timeout, Grip: x.generation}
}

func (s *Sessions) clamp(d time.Duration) time.Duration { return min(max(d, s.min), s.max) }

// Attach transfers the session to a new holder, and notifies the previous holder with
// ErrSessionMoved.
func (s *Sessions) Attach(
	ctx context.Context, id tiers.SessionID, password []byte, timeout time.Duration,
	onLoss func(error),
) (tiers.Lease, error) {
	s.mu.Lock()
	x := s.live[id]
	var err error
	switch {
	case s.closed:
		err = tiers.ErrClosed
	case x == nil:
		err = tiers.ErrSessionExpired
	case subtle.ConstantTimeCompare(password, x.password[:]) != 1:
		err = tiers.ErrBadPassword
	}
	if err != nil {
		s.mu.Unlock()
		return tiers.Lease{}, &tiers.OpError{Op: "session", Err: err}
	}
	old := x.onLoss
	x.generation++
	x.onLoss, x.timeout = onLoss, s.clamp(timeout)
	s.timers.start(id, x.timeout)
	lease := x.lease()
	opened := maps.Clone(x.opened)
	s.mu.Unlock()
	if old != nil {
		s.timers.run(func() { old(tiers.ErrSessionMoved) })
	}
	for t, path := range opened { // update the session's timeout in each tree
		if _, err := tiers.Do(ctx, t, openSession(id, path, lease.Timeout)); err != nil {
			s.Detach(lease)
			return tiers.Lease{}, err
		}
	}
	return lease, nil
}

func openSession(id tiers.SessionID, path string, timeout time.Duration) tiers.Txn {
	return tiers.Txn{
		Session: id,
		Ops:     []tiers.Op{{Kind: tiers.OpOpenSession, Path: path, Timeout: timeout}},
	}
}

// Touch restarts the session's timeout, in the table and in the trees where it is open.
func (s *Sessions) Touch(id tiers.SessionID) {
	s.timers.touch(id)
	s.tier.Touch(id)
}

// SafeUntil returns the earliest time at which the session can expire, or zero unless it is open in
// a linearizable tree.
func (s *Sessions) SafeUntil(id tiers.SessionID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.live[id]; x != nil {
		for t, path := range x.opened {
			if t.Contract(path).Linearizable {
				return s.timers.until(id)
			}
		}
	}
	return time.Time{}
}

// Detach disconnects the session from its client. The session stays alive until its timeout.
func (s *Sessions) Detach(l tiers.Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.live[l.ID]; x != nil && x.generation == l.Grip {
		x.onLoss = nil
	}
}

// Close closes the session in every tree in which it is open.
func (s *Sessions) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	s.mu.Lock()
	x := s.live[l.ID]
	var err error
	switch {
	case s.closed:
		err = tiers.ErrClosed
	case x == nil:
		s.mu.Unlock()
		return tiers.Completed(tiers.Receipt{}, nil)
	case x.generation != l.Grip || !bytes.Equal(l.Password[:], x.password[:]):
		err = tiers.ErrSessionMoved
	}
	if err != nil {
		s.mu.Unlock()
		return tiers.Completed(tiers.Receipt{}, &tiers.OpError{Op: "session", Err: err})
	}
	s.forget(x)
	s.mu.Unlock()
	s.timers.stop(l.ID)
	return s.closeIn(ctx, x, false)
}

// forget removes the session x, which may be nil, from the table, and returns the callback that
// notifies its client. The caller must hold s.mu.
func (s *Sessions) forget(x *session) (onLoss func(error)) {
	if x == nil {
		return nil
	}
	delete(s.live, x.id)
	return x.onLoss
}

// closeIn closes a session that has been removed from the table, in every tree in which it is open.
func (s *Sessions) closeIn(ctx context.Context, x *session, expired bool) *tiers.Pending {
	var last *tiers.Pending
	switch {
	case len(x.opened) == 0:
		// The session was never registered with a tier, so there is nothing to close. Do an empty
		// read, because the result must still carry the current zxid.
		return s.tier.Follow(ctx, tiers.Query{Path: "/", Want: tiers.WantNothing, Local: true}, nil)
	case len(x.opened) == 1:
		for t, path := range x.opened {
			last = t.Submit(ctx, closeSession(x.id, path, expired))
		}
		return last
	}
	all := new(tiers.Pending)
	var mu sync.Mutex
	left := len(x.opened)
	var receipt tiers.Receipt
	var failure error
	for t, path := range x.opened {
		t.Submit(ctx, closeSession(x.id, path, expired)).Then(func(r tiers.Receipt, err error) {
			mu.Lock()
			left--
			if receipt.Zxid < r.Zxid {
				receipt = r
			}
			if failure == nil {
				failure = err
			}
			r, err = receipt, failure
			done := left == 0
			mu.Unlock()
			if done {
				all.Complete(r, err)
			}
		})
	}
	return all
}

func closeSession(id tiers.SessionID, path string, expired bool) tiers.Txn {
	op := tiers.Op{Kind: tiers.OpCloseSession, Path: path, Expired: expired}
	return tiers.Txn{Session: id, Ops: []tiers.Op{op}}
}

// expire ends a session that has received no heartbeat for its timeout.
func (s *Sessions) expire(id tiers.SessionID) { s.end(id) }

// End expires a session immediately, as if it had timed out.
func (s *Sessions) End(id tiers.SessionID) {
	s.timers.stop(id)
	s.end(id)
}

func (s *Sessions) end(id tiers.SessionID) {
	s.mu.Lock()
	x := s.live[id]
	onLoss := s.forget(x)
	s.mu.Unlock()
	if x == nil {
		return
	}
	s.closeIn(context.Background(), x, true)
	if onLoss != nil {
		onLoss(tiers.ErrSessionExpired)
	}
}
