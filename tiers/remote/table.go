package remote

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const (
	// Heartbeats wait to be sent in one request: for touchShare of the shortest timeout, within
	// these bounds.
	touchShare               = 100
	leastDelay, longestDelay = 20 * time.Millisecond, 100 * time.Millisecond
	// ownTimeout is that of the session which the client's own writes belong to.
	ownTimeout = 30 * time.Second
	// attachPause is between two attempts to attach a session that a member can't judge now.
	attachPause = 50 * time.Millisecond
)

// maxMoved bounds how many sessions are known to have moved: their holders have been told.
const maxMoved = 4096

// table is a tiers.SafeSessions: the sessions that this program's holders have, which are kept at
// the member.
type table struct {
	c    *Client
	wake chan struct{} // tells run of heartbeats; capacity 1

	mu       sync.Mutex
	grips    map[uint64]*holding          // by tiers.Lease.Grip; guarded by mu
	present  map[uint64]*holding          // by the attachment at the member; guarded by mu
	sessions map[tiers.SessionID]*holding // the latest of each; guarded by mu
	// touched has the heartbeats to send: true for a new one, false for a retry. Guarded by mu.
	touched map[tiers.SessionID]bool
	// taken are sessions that others have taken over, perhaps at the same member, which would then
	// take this program's writes for theirs. Guarded by mu.
	taken map[tiers.SessionID]struct{}
	// coming counts the holders of this program that are asking for a session. Guarded by mu.
	coming map[tiers.SessionID]int
	// timeouts counts the holders' sessions by timeout: there are many sessions, and few timeouts.
	// Guarded by mu.
	timeouts map[time.Duration]int
}

// holding is a session with its holder. Its fields are guarded by table.mu.
type holding struct {
	lease      tiers.Lease // constant
	attachment uint64      // at the present member
	cut        func(error) // constant
	holder     bool        // constant; false: it is the client's own
	counts     bool        // constant; limits count it
	leaseState
	// tried: a member was asked to take it over, and has not done so yet. late counts earlier ones
	// of these, which may still do it until lateEnds, and so take the session from this holder.
	tried    bool
	late     int
	lateEnds time.Time
	// away: the member can't tell whether it lives, and is asked again and again.
	away bool
	xids requestid.Sequence
}

func (t *table) init(c *Client) {
	t.c, t.wake = c, make(chan struct{}, 1)
	t.grips, t.present = make(map[uint64]*holding), make(map[uint64]*holding)
	t.sessions = make(map[tiers.SessionID]*holding)
	t.touched = make(map[tiers.SessionID]bool)
	t.taken = make(map[tiers.SessionID]struct{})
	t.coming = make(map[tiers.SessionID]int)
	t.timeouts = make(map[time.Duration]int)
}

// Open starts a session at the member, when limits for clients allow it.
func (t *table) Open(
	ctx context.Context, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	q := attach{Timeout: int64(timeout), Counts: !tiers.IsForClient(ctx)}
	for p := (patience{left: tiers.MostHeld}); ; {
		l, err := t.attach(ctx, kindOpen, nil, q, cut)
		if err == nil {
			return l, nil
		}
		if err = p.askAgain(ctx, err); err != nil {
			return l, err
		}
	}
}

// Attach gives a session to a new holder.
func (t *table) Attach(
	ctx context.Context, id tiers.SessionID, password []byte, timeout time.Duration,
	cut func(error),
) (tiers.Lease, error) {
	return t.AttachSeen(ctx, 0, id, password, timeout, cut)
}

var _ tiers.SeenSessions = (*table)(nil)

// AttachSeen implements tiers.SeenSessions. What this client was shown counts for all holders.
func (t *table) AttachSeen(
	ctx context.Context, seen tiers.Zxid, id tiers.SessionID, password []byte,
	timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	q := attach{
		Session: int64(id), Password: password, Timeout: int64(timeout),
		Seen: int64(max(seen, t.c.Zxid())), Counts: !tiers.IsForClient(ctx),
	}
	return t.attach(ctx, kindAttach, nil, q, cut)
}

// attach asks for a session: on l alone, if that is not nil.
func (t *table) attach(
	ctx context.Context, k kind, l *link, q attach, cut func(error),
) (tiers.Lease, error) {
	type result struct {
		lease tiers.Lease
		err   error
	}
	ch := make(chan result, 1)
	x := &call{kind: k, record: &q, link: l}
	id := tiers.SessionID(q.Session) // 0: it is opened
	t.comes(id, 1)
	x.done = func(body []byte, err error) {
		defer t.comes(id, -1)
		var a attached
		if err == nil {
			err = wire.Unmarshal(body, &a)
		}
		if err == nil {
			err = a.Err.error()
		}
		if err != nil {
			ch <- result{err: sessionError(err)}
			return
		}
		lease := tiers.Lease{
			ID: tiers.SessionID(a.Session), Timeout: time.Duration(a.Timeout), Grip: x.number,
		}
		copy(lease.Password[:], a.Password)
		h := &holding{lease: lease, attachment: x.number, cut: cut, holder: l == nil,
			counts: q.Counts}
		if k == kindAttach && x.again {
			h.doubt()
		}
		h.leaseState = newLeaseState(k)
		if k == kindAttach {
			h.xids = requestid.Resumed()
		}
		t.enter(h)
		t.learn(lease.ID, x.sent, a.Safe)
		ch <- result{lease: lease}
	}
	t.c.start(x)
	var lost <-chan struct{} // nil: the next member is asked, too
	if l != nil {
		lost = l.done
	}
	var why error
	select {
	case r := <-ch:
		return r.lease, r.err
	case <-ctx.Done():
		why = context.Cause(ctx)
	case <-lost:
		why = l.reason()
	}
	t.c.inbox.put(func() { // behind the answer, if that has come
		select {
		case r := <-ch:
			if r.err == nil {
				t.Detach(r.lease)
			}
		default: // it ends by its timeout
		}
	})
	return tiers.Lease{}, sessionError(why)
}

func sessionError(err error) error {
	if op := (*tiers.OpError)(nil); errors.As(err, &op) {
		return err
	}
	return &tiers.OpError{Op: "session", Err: err}
}

// comes counts a holder that asks for a session, or has its answer.
func (t *table) comes(id tiers.SessionID, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.coming[id] += n; t.coming[id] == 0 {
		delete(t.coming, id)
	}
}

func (t *table) enter(h *holding) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grips[h.lease.Grip], t.present[h.attachment], t.sessions[h.lease.ID] = h, h, h
	delete(t.taken, h.lease.ID)
	if h.holder {
		t.timeouts[h.lease.Timeout]++
	}
}

// hasMoved tells whether another program has the session now.
func (t *table) hasMoved(id tiers.SessionID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, moved := t.taken[id]
	return moved
}

// isAway tells whether a session that is held here is not at the member.
func (t *table) isAway(id tiers.SessionID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.sessions[id]
	return h != nil && h.away
}

// remove forgets h. Callers hold mu.
func (t *table) remove(h *holding) {
	if h.holder && t.grips[h.lease.Grip] == h {
		if t.timeouts[h.lease.Timeout]--; t.timeouts[h.lease.Timeout] == 0 {
			delete(t.timeouts, h.lease.Timeout)
		}
	}
	delete(t.grips, h.lease.Grip)
	if t.present[h.attachment] == h {
		delete(t.present, h.attachment)
	}
	if t.sessions[h.lease.ID] == h {
		delete(t.sessions, h.lease.ID)
	}
}

// release forgets the holder of l, and returns it; nil if it has lost the session.
func (t *table) release(l tiers.Lease) *holding {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.grips[l.Grip]
	if h == nil || h.lease.ID != l.ID {
		return nil
	}
	t.remove(h)
	return h
}

// cut tells a holder that it has lost its session.
func (t *table) cut(attachment uint64, why error) {
	t.mu.Lock()
	h := t.present[attachment]
	if h != nil && errors.Is(why, tiers.ErrSessionMoved) && t.tookItself(h) {
		h.late--
		delete(t.present, attachment)
		t.mu.Unlock()
		t.takeBack(h)
		return
	}
	if h != nil {
		t.remove(h)
		if errors.Is(why, tiers.ErrSessionMoved) && t.sessions[h.lease.ID] == nil {
			if len(t.taken) == maxMoved {
				clear(t.taken)
			}
			t.taken[h.lease.ID] = struct{}{}
		}
	}
	t.mu.Unlock()
	if h != nil {
		h.cut(why)
	}
}

// Detach lets the session live on without a holder.
func (t *table) Detach(l tiers.Lease) {
	if h := t.release(l); h != nil {
		post(t.c, kindDetach, h.attachment)
	}
}

// Close ends a session.
func (t *table) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	h := t.release(l)
	if h == nil {
		return tiers.Completed(tiers.Receipt{}, sessionError(tiers.ErrSessionMoved))
	}
	p := new(tiers.Pending)
	q := &closing{Attachment: h.attachment, Lease: attach{
		Session: int64(l.ID), Password: l.Password[:], Timeout: int64(l.Timeout),
	}}
	t.c.start(&call{kind: kindClose, record: q, done: func(body []byte, err error) {
		var a answer
		if err == nil {
			err = wire.Unmarshal(body, &a)
		}
		if err != nil {
			p.Complete(tiers.Receipt{}, sessionError(err))
			return
		}
		r, err := a.receipt()
		if errors.Is(err, tiers.ErrSessionExpired) { // by the first attempt, or by itself
			err = nil
		}
		p.Complete(r, err)
	}})
	p.EndWith(ctx)
	return p
}

// password is that of a session which is held here; nil: none is.
func (t *table) password(id tiers.SessionID) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.sessions[id]; h != nil {
		return h.lease.Password[:]
	}
	return nil
}

// never is longer than all timeouts.
const never = time.Duration(1 << 62)

// shortest is the shortest timeout of a session that others may wait for; never if there is none.
func (t *table) shortest() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	least := never
	for d := range t.timeouts {
		least = min(least, d)
	}
	return least
}

// Touch notes a heartbeat.
func (t *table) Touch(id tiers.SessionID) {
	t.mu.Lock()
	t.touched[id] = true
	t.mu.Unlock()
	t.wakeSender()
}

// wakeSender notifies run of queued heartbeats.
func (t *table) wakeSender() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// run sends heartbeats until the client is closed: those of holders, and that of the client's own
// session.
func (t *table) run() {
	const every = ownTimeout / 4
	own, last := time.NewTimer(every), time.Now() // of the client's own session
	defer own.Stop()
	for {
		select {
		case <-t.wake:
		case <-own.C:
		case <-t.c.ctx.Done():
			return
		}
		select {
		case <-time.After(t.delay()):
		case <-t.c.ctx.Done():
			return
		}
		// It goes with others, if there are any: what costs is the request.
		if time.Since(last) >= every/2 {
			t.touchOwn()
			last = time.Now()
			own.Reset(every)
		}
		t.flush()
	}
}

// delay is for how long heartbeats wait now. It ends at the same moments for all agents whose
// clocks agree: a member that wakes up once for many heartbeats needs less time.
func (t *table) delay() time.Duration {
	grid := min(max(t.shortest()/touchShare, leastDelay), longestDelay)
	now := time.Now()
	return now.Truncate(grid).Add(grid).Sub(now)
}

// touchOwn notes a heartbeat of the client's own session, if there is one.
func (t *table) touchOwn() {
	t.c.mu.Lock()
	self := t.c.self
	t.c.mu.Unlock()
	if self != 0 {
		t.mu.Lock()
		t.touched[self] = true
		t.mu.Unlock()
	}
}

// flush sends the heartbeats that have gathered. Without a connection only those of owners are
// retried, because attaching at the next member counts as a heartbeat.
func (t *table) flush() {
	t.c.mu.Lock()
	l := t.c.link
	t.c.mu.Unlock()
	t.mu.Lock()
	var ids []int64
	now := time.Now()
	for id, isNew := range t.touched {
		if h := t.sessions[id]; h != nil {
			if isNew {
				h.heartbeat = now
			}
			ids = append(ids, int64(id))
		}
	}
	clear(t.touched)
	t.mu.Unlock()
	if l == nil || len(ids) == 0 {
		t.retryUnconfirmed(ids)
		return
	}
	x := &call{kind: kindTouch, record: ids, link: l}
	x.done = func(body []byte, err error) {
		defer t.retryUnconfirmed(ids)
		var got touched
		if err != nil || wire.Unmarshal(body, &got) != nil || len(got.Safe) != len(ids) {
			return
		}
		for i, id := range ids {
			t.learn(tiers.SessionID(id), x.sent, got.Safe[i])
		}
	}
	t.c.start(x)
}

// openOwn opens the session that writes without one belong to: by it the next member can tell what
// became of them. Nothing needs it but that, so a failure is none.
func (c *Client) openOwn(ctx context.Context, l *link) {
	c.mu.Lock()
	has := c.self != 0 || c.cfg.pieces
	c.mu.Unlock()
	if has {
		return
	}
	var id tiers.SessionID
	lease, err := c.table.attach(ctx, kindOpen, l, attach{Timeout: int64(ownTimeout)},
		func(error) { c.forget(id) })
	if err != nil {
		c.log.Debug("no session for the client's own writes", "err", err)
		return
	}
	c.mu.Lock()
	id, c.self = lease.ID, lease.ID
	c.mu.Unlock()
}

// forget stops the use of a session of openOwn that has ended.
func (c *Client) forget(id tiers.SessionID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.self == id {
		c.self = 0
	}
}

// leave ends the session of openOwn, so that the member need not keep it until its timeout. It does
// not wait for a member.
func (t *table) leave() {
	t.c.mu.Lock()
	id, linked := t.c.self, t.c.link != nil
	t.c.self = 0
	t.c.mu.Unlock()
	t.mu.Lock()
	h := t.sessions[id]
	t.mu.Unlock()
	if h == nil || !linked {
		return
	}
	ctx, cancel := context.WithTimeout(t.c.ctx, leaveTimeout)
	defer cancel()
	// Without an answer it ends by itself.
	_, _ = t.Close(ctx, h.lease).Wait(ctx)
}
