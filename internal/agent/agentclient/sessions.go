package agentclient

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

const (
	// The client collects heartbeats before it sends them as a batch. It waits for the shortest
	// session timeout divided by heartbeatDivisor, but between minHeartbeatDelay and
	// maxHeartbeatDelay.
	heartbeatDivisor                     = 100
	minHeartbeatDelay, maxHeartbeatDelay = 20 * time.Millisecond, 100 * time.Millisecond
	// ownSessionTimeout is the timeout of the client's own session, which it uses for writes that
	// have no session.
	ownSessionTimeout = 30 * time.Second
	// retryDelay is the delay before repeating a request that the member cannot decide yet.
	retryDelay = 50 * time.Millisecond
)

// maxMoved is the maximum number of moved sessions that sessionTable.taken remembers. Forgetting
// them is acceptable, because their holders have already been notified.
const maxMoved = 4096

// sessionTable implements tiers.SafeSessions for an agent. It tracks the sessions that the agent's
// local clients, called holders, have attached on the member.
type sessionTable struct {
	c    *Client
	wake notify.Signal // signals queued heartbeats to run; capacity 1

	mu           sync.Mutex
	byGrip       map[uint64]*heldSession          // by tiers.Lease.Grip; guarded by mu
	byAttachment map[uint64]*heldSession          // at the current member; guarded by mu
	byID         map[tiers.SessionID]*heldSession // latest holder of each; guarded by mu
	// touched holds the sessions whose heartbeat is waiting to be sent. The value is true for a new
	// heartbeat and false for a retry. Guarded by mu.
	touched map[tiers.SessionID]bool
	// batchStart is the time of the first Touch since the last batch, or zero. Guarded by mu.
	batchStart time.Time
	// taken holds the sessions that moved to another agent, so that their writes are rejected
	// locally. If that agent uses the same member, the member would otherwise accept them as the
	// new holder's. Guarded by mu.
	taken map[tiers.SessionID]struct{}
	// attaching counts the attach requests in flight for each session. Guarded by mu.
	attaching map[tiers.SessionID]int
	// timeouts counts the sessions of local clients by timeout value, for minTimeout. Guarded by
	// mu.
	timeouts map[time.Duration]int
	// appliedSessionless and appliedInSession are like writeState.applied, for all writes without
	// and with a session. They cover the reads that have no holder. Guarded by mu.
	appliedSessionless, appliedInSession uint64
}

// heldSession is a session and its local holder. sessionTable.mu guards its fields.
type heldSession struct {
	lease      tiers.Lease // immutable
	attachment uint64      // ID of the attachment on the current member
	cut        func(error) // notifies the holder that it lost the session; immutable
	holder     bool        // false for the client's own session; immutable
	counts     bool        // the session is subject to rate limits; immutable
	// mayOwn is set once the session may have an ephemeral znode in any tier.
	mayOwn bool
	leaseState
	// tried is set while a request to reattach the session after a failover is unanswered. The late
	// field counts earlier such requests that were never answered. Until the time lateEnds, a
	// member may still execute one of them and so move the session away from the current
	// connection.
	tried    bool
	late     int
	lateEnds time.Time
	// unresolved is set while the member cannot determine whether the session is alive.
	unresolved bool
	// reclaimingOn is the connection on which reclaimOn is attaching the session, or nil.
	reclaimingOn *protocol.Link
	xids         requestid.Sequence
	connection   sideband.Connection // the holder's handshake; immutable
	writes       writeState
	client       *sessioninfo.Record  // describes the holder; may be nil; immutable
	claimed      protocol.ClientClaim // the description that the member has
}

func (t *sessionTable) init(c *Client) {
	t.c, t.wake = c, make(chan struct{}, 1)
	t.byGrip, t.byAttachment = make(map[uint64]*heldSession), make(map[uint64]*heldSession)
	t.byID = make(map[tiers.SessionID]*heldSession)
	t.touched = make(map[tiers.SessionID]bool)
	t.taken = make(map[tiers.SessionID]struct{})
	t.attaching = make(map[tiers.SessionID]int)
	t.timeouts = make(map[time.Duration]int)
}

// Open opens a session at the member, waiting if rate limits require it.
func (t *sessionTable) Open(
	ctx context.Context, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	sideband.OfferStallReporter(ctx, &t.c.stall)
	q := protocol.Attach{Timeout: int64(timeout), Counts: !sideband.IsForClient(ctx)}
	begun, backoff := time.Now(), retry.Backoff{Min: retryDelay}
	for p := (throttleBudget{left: tiers.MaxThrottleDelay}); ; {
		l, err := t.attach(ctx, protocol.KindOpen, nil, q, cut)
		if err == nil {
			return l, nil
		}
		// As in a failover, wait while quorumSearch looks for another member.
		if errors.Is(err, sessioninfo.ErrNoIDs) && time.Since(begun) < t.c.cfg.Timeout {
			if backoff.Wait(ctx) != nil {
				return l, ctxerr.Add(ctx, err)
			}
			continue
		}
		if err = p.wait(ctx, err); err != nil {
			return l, err
		}
	}
}

// Attach resumes an existing session for a local client, taking it over from any client that held
// it before.
func (t *sessionTable) Attach(
	ctx context.Context, id tiers.SessionID, password []byte, timeout time.Duration,
	cut func(error),
) (tiers.Lease, error) {
	return t.AttachSeen(ctx, 0, id, password, timeout, cut)
}

var _ tiers.SeenSessions = (*sessionTable)(nil)

// AttachSeen implements tiers.SeenSessions. It assumes that the session's client has seen at least
// the highest zxid that this agent has received.
func (t *sessionTable) AttachSeen(
	ctx context.Context, seen tiers.Zxid, id tiers.SessionID, password []byte,
	timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	q := protocol.Attach{
		Session: int64(id), Password: password, Timeout: int64(timeout),
		Seen: int64(max(seen, t.c.Zxid())), Counts: !sideband.IsForClient(ctx),
		Connection: sideband.NewConnection().ID,
	}
	return t.attach(ctx, protocol.KindAttach, nil, q, cut)
}

// attach opens or attaches a session. If l is not nil, the request is sent only on that connection
// and is not resent after a failover.
func (t *sessionTable) attach(
	ctx context.Context, k protocol.Kind, l *protocol.Link, q protocol.Attach, cut func(error),
) (tiers.Lease, error) {
	type result struct {
		lease tiers.Lease
		err   error
	}
	ch := make(chan result, 1)
	client := sessioninfo.RecordOf(ctx)
	q.Client = protocol.ClaimOf(client)
	q.Window = windowOf(client)
	x := &call{kind: k, record: &q, link: l}
	id := tiers.SessionID(q.Session) // 0 for a new session
	t.countAttaching(id, 1)

	abandoned := false // accessed only by the inbox goroutine
	x.done = func(body []byte, err error) {
		defer t.countAttaching(id, -1)
		var a protocol.AttachResponse
		err = cmp.Or(decodeBody(body, err, &a), a.Err.Decode())
		if err != nil {
			ch <- result{err: sessionError(err)}
			return
		}

		lease := tiers.Lease{
			ID: tiers.SessionID(a.Session), Timeout: time.Duration(a.Timeout), Grip: x.number,
			Pipeline: new(tiers.Pipeline),
		}
		copy(lease.Password[:], a.Password)
		h := &heldSession{lease: lease, attachment: x.number, cut: cut, holder: l == nil,
			counts: q.Counts, client: client, claimed: q.Client}
		h.connection.ID, h.connection.AsOf = q.Connection, 1
		if k == protocol.KindAttach {
			h.markResumed(max(tiers.Zxid(q.Seen), t.c.Zxid()), !a.Local, x.resent)
		}

		t.add(h)
		t.applyReport(lease.ID, x.sent, a.Safe)
		if k == protocol.KindOpen && abandoned {
			t.Detach(lease) // otherwise it counts against session limits until it expires
		}
		ch <- result{lease: lease}
	}

	n := t.c.rpc.start(x)
	var lost <-chan struct{} // nil if the request survives a failover
	if l != nil {
		lost = l.Done()
	}
	var why error
	select {
	case r := <-ch:
		return r.lease, r.err
	case <-ctx.Done():
		why = ctxerr.Of(ctx)
		t.c.rpc.cancel(n)
	case <-lost:
		why = l.Err()
	}

	// The request may succeed although its caller has left.
	t.c.inbox.put(func() { // runs after the response, if that has arrived
		select {
		case r := <-ch:
			if r.err == nil {
				t.Detach(r.lease)
			}
		default:
			abandoned = true
		}
	})
	return tiers.Lease{}, sessionError(why)
}

// markResumed records that h has attached an existing session, whose client has seen the given zxid.
// resent is set if the request was also sent to an earlier member.
func (h *heldSession) markResumed(seen tiers.Zxid, mayOwn, resent bool) {
	h.connection.AsOf = max(1, seen)
	h.proxy, h.xids, h.mayOwn = lease.ResumedProxy(), requestid.Resumed(), mayOwn
	if resent {
		h.recordLostAttempt()
	}
}

func sessionError(err error) error {
	if _, ok := errors.AsType[*tiers.OpError](err); ok {
		return err
	}
	return &tiers.OpError{Op: "session", Err: err}
}

// countAttaching adjusts the number of attach requests in flight for a session.
func (t *sessionTable) countAttaching(id tiers.SessionID, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.attaching[id] += n
	if t.attaching[id] == 0 {
		delete(t.attaching, id)
	}
}

func (t *sessionTable) add(h *heldSession) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.byID[h.lease.ID]; old != nil {
		old.lease.Pipeline.Fail(tiers.ErrSessionMoved)
	}
	t.byGrip[h.lease.Grip], t.byAttachment[h.attachment], t.byID[h.lease.ID] = h, h, h
	delete(t.taken, h.lease.ID)
	if h.holder {
		t.timeouts[h.lease.Timeout]++
	}
}

// isUnresolved reports whether a locally held session could not be attached at the member yet.
func (t *sessionTable) isUnresolved(id tiers.SessionID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.byID[id]
	return h != nil && h.unresolved
}

// remove deletes h from the table. Its writes that are not at a member yet then fail with the
// cause. Callers hold mu.
func (t *sessionTable) remove(h *heldSession, cause error) {
	h.lease.Pipeline.Fail(cause)
	if h.holder && t.byGrip[h.lease.Grip] == h {
		t.timeouts[h.lease.Timeout]--
		if t.timeouts[h.lease.Timeout] == 0 {
			delete(t.timeouts, h.lease.Timeout)
		}
	}
	delete(t.byGrip, h.lease.Grip)
	if t.byAttachment[h.attachment] == h {
		delete(t.byAttachment, h.attachment)
	}
	if t.byID[h.lease.ID] == h {
		delete(t.byID, h.lease.ID)
	}
}

// release stops tracking the session that the lease l refers to, and returns its entry. It returns
// nil if the session has already ended or been taken over.
func (t *sessionTable) release(l tiers.Lease) *heldSession {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.byGrip[l.Grip]
	if h == nil || h.lease.ID != l.ID {
		return nil
	}
	t.remove(h, tiers.ErrSessionMoved)
	return h
}

// handleLoss processes the member's notice that a session attached by this client has ended or
// moved elsewhere, or that the member has dropped it without deciding either.
func (t *sessionTable) handleLoss(attachment uint64, why error) {
	t.mu.Lock()
	h := t.byAttachment[attachment]
	own := h != nil && errors.Is(why, tiers.ErrSessionMoved) && t.movedByOwnAttempt(h)
	if own {
		h.late--
	}
	if own || h != nil && undecided(why) {
		delete(t.byAttachment, attachment)
		t.mu.Unlock()
		t.reclaim(h)
		return
	}
	if h != nil {
		t.remove(h, why)
		if errors.Is(why, tiers.ErrSessionMoved) && t.byID[h.lease.ID] == nil {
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

// Detach releases the session, which stays alive until its timeout.
func (t *sessionTable) Detach(l tiers.Lease) {
	if h := t.release(l); h != nil {
		t.c.rpc.post(protocol.KindDetach, h.attachment, l.HungUp)
	}
}

// Close closes a session.
func (t *sessionTable) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	h := t.release(l)
	if h == nil {
		return tiers.Completed(tiers.Receipt{}, sessionError(tiers.ErrSessionMoved))
	}
	p := new(tiers.Pending)
	q := &protocol.CloseSession{Attachment: h.attachment, Lease: h.reattachment()}
	t.c.rpc.start(&call{kind: protocol.KindClose, record: q, done: func(body []byte, err error) {
		var a protocol.Response
		err = decodeBody(body, err, &a)
		if err != nil {
			p.Complete(tiers.Receipt{}, sessionError(err))
			return
		}
		r, err := a.Decode()
		if errors.Is(err, tiers.ErrSessionExpired) {
			// The session has expired, or an earlier attempt closed it, possibly without a quorum.
			r, err = lease.UnconfirmedClose(), nil
		}
		p.Complete(r, err)
	}})
	p.EndWith(ctx)
	return p
}

// password returns the password of a locally held session, or nil.
func (t *sessionTable) password(id tiers.SessionID) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[id]; h != nil {
		return h.lease.Password[:]
	}
	return nil
}

// noTimeout is longer than any session timeout.
const noTimeout = time.Duration(1 << 62)

// minTimeout returns the shortest timeout of the local clients' sessions, or noTimeout if there are
// none.
func (t *sessionTable) minTimeout() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	least := noTimeout
	for d := range t.timeouts {
		least = min(least, d)
	}
	return least
}

// openOwn opens the client's own session. Writes without a session are sent in it, so that the next
// member can look up their outcome after a failover. Nothing else needs it, so a failure is only
// logged.
func (t *sessionTable) openOwn(ctx context.Context, l *protocol.Link) {
	t.c.rpc.mu.Lock()
	has := t.c.rpc.ownSession != 0 || t.c.chunksOnly
	t.c.rpc.mu.Unlock()
	if has {
		return
	}
	var id tiers.SessionID
	ctx = sessioninfo.WithRecord(ctx,
		sessioninfo.NewRecord(sessioninfo.Description{Tag: ownSessionTag}, nil))
	lease, err := t.attach(ctx, protocol.KindOpen, l,
		protocol.Attach{Timeout: int64(ownSessionTimeout)},
		func(error) { t.forgetOwn(id) })
	if err != nil {
		t.c.log.Debug("failed to open the session that the agent uses for writes without a session", "err", err)
		return
	}
	t.c.rpc.mu.Lock()
	id, t.c.rpc.ownSession = lease.ID, lease.ID
	t.c.rpc.mu.Unlock()
}

// forgetOwn stops using the internal session that carries sessionless writes, after it has ended.
func (t *sessionTable) forgetOwn(id tiers.SessionID) {
	t.c.rpc.mu.Lock()
	defer t.c.rpc.mu.Unlock()
	if t.c.rpc.ownSession == id {
		t.c.rpc.ownSession = 0
	}
}

// closeOwn closes the client's own session, so that the member need not keep it until its timeout.
// It does not wait for a connection.
func (t *sessionTable) closeOwn() {
	t.c.rpc.mu.Lock()
	id, linked := t.c.rpc.ownSession, t.c.rpc.link != nil
	t.c.rpc.ownSession = 0
	t.c.rpc.mu.Unlock()
	t.mu.Lock()
	h := t.byID[id]
	t.mu.Unlock()
	if h == nil || !linked {
		return
	}
	ctx, cancel := context.WithTimeout(t.c.ctx, closeTimeout)
	defer cancel()
	// Ignore errors: a session that cannot be closed expires after its timeout.
	_, _ = t.Close(ctx, h.lease).Wait(ctx)
}
