package sessions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// A request to move a session can reach the log late. For example, a partitioned member may forward
// it after the partition heals, when the client has long since attached elsewhere. Each request
// therefore carries the zxid at which the client arrived (tiers.Op.AsOf), and two rules apply. The
// replicated tree rejects the request if the session has moved since that zxid. A member to which
// the client is still attached ignores a move that predates the client's arrival, and registers the
// session again.

// Move describes a log entry that sets the host of a session.
type Move struct {
	ID     tiers.SessionID
	Hosted bool       // true if the new host is this member
	Since  tiers.Zxid // the zxid of the log entry
	AsOf   tiers.Zxid // the zxid at which the client arrived at the new host, or 0 if unknown
	// Connection is the sideband.Connection.ID for which the session moved, or 0 if unknown.
	Connection uint64
}

// minClientWait is how long a reconnecting client is assumed to wait for a response before it tries
// another member. Within this time it cannot have attached elsewhere, so the request to move its
// session here may be retried with a newer zxid.
const minClientWait = 200 * time.Millisecond

func openTxn(id tiers.SessionID, timeout time.Duration, asOf tiers.Zxid) tiers.Txn {
	op := tiers.Op{Kind: tiers.OpOpenSession, Timeout: timeout, AsOf: asOf}
	return tiers.Txn{Session: id, Ops: []tiers.Op{op}}
}

// registerTxn is like openTxn for the replicated tree, which also records the client's connection.
func registerTxn(
	id tiers.SessionID, timeout time.Duration, asOf tiers.Zxid, c sideband.Connection,
) tiers.Txn {
	txn := openTxn(id, timeout, asOf)
	txn.Ops[0].Data = c.Encode()
	return txn
}

// caughtUpZxid returns the last zxid that this member has applied, or 0 if it has not caught up
// since it started.
func caughtUpZxid(r Replicated) tiers.Zxid {
	if _, known := r.Freshness(); !known {
		return 0
	}
	return r.Zxid()
}

// arrivalZxid returns the zxid at which the session's client arrived at this member, for
// tiers.Op.AsOf. If the client arrived before the member had caught up, the current zxid is used
// and saved, unless the client has left or has only opened the session. The result is 0 only if
// the connection dates the arrival instead. Callers hold Manager.mu.
func (s *session) arrivalZxid(r Replicated) tiers.Zxid {
	const beforeAllMoves = 1 // the client may be attached elsewhere
	if s.asOf == 0 {
		if !s.resumed || s.disconnect == nil && !s.closing {
			return beforeAllMoves
		}
		if s.asOf = caughtUpZxid(r); s.asOf == 0 && s.connection.AsOf == 0 {
			return beforeAllMoves
		}
	}
	return s.asOf
}

// attachThroughLog moves registered sessions to this member by committing a log entry for each.
// After that entry, the replicated tree rejects the session's transactions from its previous host.
func (m *Manager) attachThroughLog(ctx context.Context, batch []*attachRequest) {
	if err := abandoned(ctx); err != nil {
		for _, c := range batch {
			m.finish(c, tiers.Lease{}, err)
		}
		return
	}
	sent, moves := time.Now(), make([]*tiers.Pending, len(batch))
	for i, c := range batch {
		if c.asOf == 0 {
			c.asOf = caughtUpZxid(m.cfg.Replicated)
		}
		if !c.reattach {
			c.connection.AsOf = 0 // the client is waiting for this handshake
		}
		moves[i] = m.cfg.Replicated.Submit(ctx, registerTxn(c.id, c.timeout, c.asOf, c.connection))
	}
	zxids, errs := make([]tiers.Zxid, len(batch)), make([]error, len(batch))
	for i, p := range moves {
		r, err := p.Wait(ctx)
		zxids[i], errs[i] = r.Zxid, err
	}
	var again []*attachRequest
	m.inTurn(batch, func(i int, c *attachRequest) {
		var l tiers.Lease
		err := errs[i]
		switch {
		case err == nil:
			l, err = m.install(ctx, c, arrival{logged: sent, since: zxids[i]})
		case errors.Is(err, sideband.ErrSuperseded):
		case errors.Is(err, tiers.ErrSessionMoved) && time.Since(c.arrived) < minClientWait:
			// the local replica lagged behind the last move; retry
			c.asOf = caughtUpZxid(m.cfg.Replicated)
			again = append(again, c)
			return
		case errors.Is(err, tiers.ErrSessionMoved):
			err = fmt.Errorf("%w: %w", tiers.ErrUnavailable, err)
		}
		m.finish(c, l, err)
	})
	if len(again) > 0 {
		m.attachThroughLog(ctx, again)
	}
}

// movedInLog is called on the Raft apply goroutine when a log entry registers or moves a session.
func (m *Manager) movedInLog(to Move) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions[to.ID]
	switch {
	case s == nil || m.closed:
	case to.Hosted:
		s.opened |= replicated // set it here too, in case the registration's response was lost
		s.since, s.asOf = to.Since, to.Since
		m.shareClient(s)
	case s.disconnect != nil && !s.closing && !s.requestedByPeer && s.arrivedAfter(&to):
		// The move is outdated, because the client attached here after it visited the other member.
		// Register the session here again. The log rejects the writes that precede that entry.
		s.pipeline.Fail(sideband.ErrWriteGap)
		s.opened |= replicated
		s.needsRegistration, s.asOf = true, to.Since
		s.claimed, s.claim = false, nil
		m.enqueue(func() { m.registerNow(s) })
	default:
		dropMoved(m, s)
	}
}

// arrivedAfter reports whether the session's holder attached here after it requested the move. The
// connection that opened the session precedes all others. Callers hold Manager.mu.
func (s *session) arrivedAfter(to *Move) bool {
	return to.AsOf != 0 && (s.connection.ID != 0 || to.Connection == 0) &&
		(to.AsOf < s.asOf || s.since == 0 && to.AsOf == s.asOf)
}

// dropMoved removes a session that the log has moved to another member, and disconnects its holder.
// Callers hold m.mu.
func dropMoved(m *Manager, s *session) {
	m.moved[s.id] = forwardingRecord{at: time.Now()}
	m.drop(s, tiers.ErrSessionMoved)
}
