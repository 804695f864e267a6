package mirror

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Sessions wraps the upstream's session table. Cached reads then include what a resumed session has
// seen at other servers, and do not show the ephemeral znodes of a session that has ended.
func (t *Tier) Sessions(above tiers.SafeSessions) tiers.SafeSessions {
	s := &sessions{above, t}
	if seen, ok := above.(tiers.SeenSessions); ok {
		return seenSessions{s, seen}
	}
	return s
}

type sessions struct {
	tiers.SafeSessions

	t *Tier
}

// Open opens a session.
func (s *sessions) Open(
	ctx context.Context, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	var id atomic.Int64 // the session has no ephemeral znodes until this is set
	l, err := s.SafeSessions.Open(ctx, timeout, func(cause error) {
		s.observeLoss(tiers.SessionID(id.Load()), cause)
		cut(cause)
	})
	id.Store(int64(l.ID))
	return l, err
}

// Attach resumes a session, which is assumed to have seen the latest zxid that this process has.
func (s *sessions) Attach(
	ctx context.Context, id tiers.SessionID, password []byte, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	l, err := s.SafeSessions.Attach(ctx, id, password, timeout, func(cause error) {
		s.observeLoss(id, cause)
		cut(cause)
	})
	if err == nil {
		s.t.marks.observe(l.ID, s.t.up.Zxid())
	}
	return l, err
}

type seenSessions struct {
	*sessions

	above tiers.SeenSessions
}

// AttachSeen resumes a session whose client has seen the given zxid. The mark never passes the zxids
// that members have confirmed, so a server must put a later one into the session's Query.AtLeast.
func (s seenSessions) AttachSeen(
	ctx context.Context, seen tiers.Zxid, id tiers.SessionID, password []byte,
	timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	l, err := s.above.AttachSeen(ctx, seen, id, password, timeout, func(cause error) {
		s.observeLoss(id, cause)
		cut(cause)
	})
	if err == nil {
		s.t.marks.observeResumed(l.ID, min(seen, s.t.up.Zxid()))
	}
	return l, err
}

// observeLoss is called before the holder of a session learns that it has lost it. If the session
// has expired, subsequent cached reads of the replicated tree do not show its ephemeral znodes.
func (s *sessions) observeLoss(id tiers.SessionID, cause error) {
	if !errors.Is(cause, tiers.ErrSessionExpired) {
		return
	}
	for _, c := range s.t.mirror.allCopies() {
		if s.t.up.isReplicated(c.path) { // the notice has no zxid
			c.addBarrier(&barrier{at: positionAt(0, 0), satisfied: reflectsSessionEnd(id),
				afterEarlier: true})
		}
	}
}

// Close closes a session. Subsequent cached reads do not show its ephemeral znodes.
func (s *sessions) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	in := s.SafeSessions.Close(ctx, l)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		if err != nil {
			p.Complete(r, err)
			return
		}
		s.t.marks.raiseAll(r.Zxid)
		// The response has no position in other trees than the replicated one.
		closed := barrier{at: positionAt(0, 0), satisfied: reflectsSessionEnd(l.ID),
			afterEarlier: true}
		s.t.afterEvents(s.t.mirror.allCopies(), closed, func() { p.Complete(r, err) })
	})
	return p
}
