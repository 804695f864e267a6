package agentclient

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

var errRefused = errors.New("the member cannot take over the sessions")

const (
	// refusalTimeout is how long a member with a quorum may refuse all remaining sessions before
	// the client tries another member, which may be able to reach their previous host.
	refusalTimeout = 2 * time.Second
	// noQuorumTimeout is how long a member without a quorum may take to reattach the client's
	// sessions after a failover. The remaining sessions are then retried in the background.
	noQuorumTimeout = time.Second
	// unresolvedRetry is the interval between attempts to attach a session that the member could
	// not confirm as alive.
	unresolvedRetry = 500 * time.Millisecond
	// maxReattaching limits the attach requests in flight. A member stops reading at its own limit.
	// It would then miss the client's pings, and seem dead while the moves wait for a commit.
	maxReattaching = protocol.MaxRequests / 2
)

// undecided reports whether a member's error leaves open what became of a session. The client then
// keeps the session, and attaches it again. ErrClosed means that the member is stopping.
//
// That is safe after an attach that has taken effect, because the next one replaces it. It cannot
// prolong a lock either, because only a confirmed renewal extends the holder's lease.
func undecided(err error) bool { return retry.Transient(err) || errors.Is(err, tiers.ErrClosed) }

// reattachAll attaches all sessions to a new member and notifies the holders of sessions that have
// ended. If the member has no quorum (alone is set), sessions that it does not know are marked as
// unresolved and retried later.
//
// Sessions that may own ephemeral znodes go first, because the leader expires them if they arrive
// too late. Any other session can resume at any time after its member has crashed.
func (t *sessionTable) reattachAll(ctx context.Context, rc *recovery, alone bool) error {
	begun := time.Now()
	t.mu.Lock()
	all := make([]*heldSession, 0, len(t.byGrip))
	var local []*heldSession    // sessions without ephemeral znodes
	var replaced []*heldSession // entries superseded by a newer local holder of the same session
	for _, h := range t.byGrip {
		if t.byID[h.lease.ID] != h {
			replaced = append(replaced, h)
			continue
		}
		// Without a quorum, the previous member's registration of the session can still be pending.
		if h.tried || alone {
			h.recordLostAttempt()
		}
		h.tried, h.unresolved = false, false
		if h.mayOwn {
			all = append(all, h)
		} else {
			local = append(local, h)
		}
	}
	all = append(all, local...)
	clear(t.byAttachment)
	t.mu.Unlock()
	for _, h := range replaced {
		t.notifyLost(h, tiers.ErrSessionMoved)
	}
	for len(all) > 0 {
		left, err := t.reattachRound(ctx, rc, all)
		if err != nil {
			return err
		}
		if !alone && len(left) == len(all) && time.Since(begun) > rc.extended(refusalTimeout) {
			return errRefused
		}
		if all = left; len(all) == 0 {
			break
		}
		if alone && time.Since(begun) > noQuorumTimeout {
			t.mu.Lock()
			for _, h := range all {
				h.unresolved = true
			}
			t.mu.Unlock()
			break
		}
		if retry.Sleep(ctx, retryDelay) != nil {
			return ctxerr.Of(ctx)
		}
	}
	return nil
}

// dropIfNotHolder reports whether h has released its session, or has lost it to a newer local
// holder, in which case h is notified. Another attach would take the session from its new holder.
func (t *sessionTable) dropIfNotHolder(h *heldSession) bool {
	t.mu.Lock()
	holds := t.byID[h.lease.ID] == h
	t.mu.Unlock()
	if !holds {
		t.notifyLost(h, tiers.ErrSessionMoved)
	}
	return !holds
}

// reattachment returns the request that attaches the session to another member, unless its client
// has reconnected elsewhere since its handshake with this agent.
func (h *heldSession) reattachment() protocol.Attach {
	return protocol.Attach{
		Session: int64(h.lease.ID), Password: h.lease.Password[:], Timeout: int64(h.lease.Timeout),
		Connection: h.connection.ID, ConnectedAt: int64(h.connection.AsOf),
		Client: protocol.ClaimOf(h.client), Window: windowOf(h.client),
	}
}

// reattach attaches one session to the member on connection l, and passes the result to the
// callback.
func (t *sessionTable) reattach(l *protocol.Link, h *heldSession, then func(error)) {
	t.mu.Lock()
	h.tried = true
	t.mu.Unlock()
	q := h.reattachment()
	q.Seen, q.Counts = int64(t.c.Zxid()), h.counts
	x := &call{kind: protocol.KindAttach, link: l, record: &q}
	x.done = func(body []byte, err error) {
		var a protocol.AttachResponse
		err = cmp.Or(decodeBody(body, err, &a), a.Err.Decode())
		if err == nil {
			t.recordClaim(h, &q.Client)
			t.recordAttachment(l, h, x.number)
			t.applyReport(h.lease.ID, x.sent, a.Safe)
		}
		then(err)
	}
	t.c.rpc.start(x)
}

// recordLostAttempt records an attach request that got no response. A member may still execute it
// later and thereby take the session away from the current connection. The record expires after one
// session timeout, by which time such a member has released the session for lack of heartbeats.
func (h *heldSession) recordLostAttempt() {
	if time.Now().After(h.lateEnds) {
		h.late = 0
	}
	h.late++
	h.lateEnds = time.Now().Add(h.lease.Timeout)
}

// movedByOwnAttempt reports whether the session may have been moved by one of this client's own
// delayed attach requests, rather than by a new holder. The caller must hold t.mu.
func (t *sessionTable) movedByOwnAttempt(h *heldSession) bool {
	return h.late > 0 && time.Now().Before(h.lateEnds) && t.byID[h.lease.ID] == h &&
		t.attaching[h.lease.ID] == 0
}

// mayReclaim reports whether h, which may be nil, can still hold its session although the member
// has reported that it moved.
func (t *sessionTable) mayReclaim(h *heldSession) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return h != nil && t.byID[h.lease.ID] == h && time.Now().Before(h.lateEnds)
}

// reclaim attaches a session to the current member again. That is needed if the member could not
// confirm the session earlier, or if one of this client's own delayed attach requests has moved it
// elsewhere, as can happen after a partition heals.
func (t *sessionTable) reclaim(h *heldSession) {
	l := t.c.rpc.activeLink()
	if l == nil {
		return // recovery will reattach it
	}
	// Of two concurrent attaches, the second would displace the first, which looks like a move.
	t.mu.Lock()
	start := t.byAttachment[h.attachment] != h && h.reclaimingOn != l
	if start {
		h.reclaimingOn = l
	}
	t.mu.Unlock()
	if start {
		t.reclaimOn(l, h)
	}
}

// reclaimOn repeats the attach until the member decides it, l fails, or h is no longer the holder.
func (t *sessionTable) reclaimOn(l *protocol.Link, h *heldSession) {
	if l.Err() != nil || t.dropIfNotHolder(h) {
		return
	}
	t.mu.Lock()
	delay := retryDelay
	if h.unresolved {
		delay = unresolvedRetry
	}
	t.mu.Unlock()
	t.reattach(l, h, func(err error) {
		switch {
		case err == nil:
		case undecided(err):
			time.AfterFunc(delay, func() { t.reclaimOn(l, h) })
		default:
			t.notifyLost(h, err)
		}
	})
}

// retryUnresolved keeps trying to attach the sessions that a recovery has left unattached, until
// the member regains a quorum or they expire.
func (t *sessionTable) retryUnresolved() {
	t.mu.Lock()
	var away []*heldSession
	for _, h := range t.byGrip {
		if t.byAttachment[h.attachment] != h {
			away = append(away, h)
		}
	}
	t.mu.Unlock()
	for _, h := range away {
		t.reclaim(h)
	}
}

// reattachRound tries once to attach each session, in order, and returns those that remain undecided.
func (t *sessionTable) reattachRound(
	ctx context.Context, rc *recovery, all []*heldSession,
) ([]*heldSession, error) {
	type result struct {
		h   *heldSession
		err error
	}
	l := rc.link
	window := min(len(all), maxReattaching)
	ch := make(chan result, window)
	var left []*heldSession
	for sent, answered := 0, 0; answered < len(all); answered++ {
		for ; sent < min(len(all), answered+window); sent++ {
			h := all[sent]
			if t.dropIfNotHolder(h) {
				ch <- result{h: h}
				continue
			}
			t.reattach(l, h, func(err error) { ch <- result{h, err} })
		}
		select {
		case r := <-ch:
			if undecided(r.err) {
				left = append(left, r.h)
				continue
			}
			rc.progress()
			if r.err != nil {
				t.notifyLost(r.h, r.err)
			}
		case <-l.Done():
			return nil, l.Err()
		case <-ctx.Done():
			return nil, ctxerr.Of(ctx)
		}
	}
	return left, nil
}

// recordAttachment records that the session h is now attached to the new member. If its local
// client has given it up in the meantime, it is detached there instead.
func (t *sessionTable) recordAttachment(l *protocol.Link, h *heldSession, attachment uint64) {
	t.mu.Lock()
	held := t.byGrip[h.lease.Grip] == h
	if held {
		if h.writes.sentOn == l && h.writes.inFlight > 0 {
			// The member may reject the writes that were sent for the previous attachment.
			h.lease.Pipeline.Fail(sideband.ErrWriteGap)
		}
		h.attachment, h.tried, h.unresolved, h.reclaimingOn = attachment, false, false, nil
		t.byAttachment[attachment] = h
	}
	t.mu.Unlock()
	if !held {
		// Bypass the dispatcher, because l is not active yet.
		l.Send(protocol.Message{Kind: protocol.KindDetach, Number: attachment})
	}
}

// notifyLost stops tracking the session h and tells its local client that the session has ended or
// moved.
func (t *sessionTable) notifyLost(h *heldSession, why error) {
	t.mu.Lock()
	held := t.byGrip[h.lease.Grip] == h
	if held {
		t.remove(h, why)
	}
	t.mu.Unlock()
	if held {
		t.c.inbox.put(func() { h.cut(why) })
	}
}
