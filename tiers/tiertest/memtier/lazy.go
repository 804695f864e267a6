package memtier

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// Tier returns the tier through which this table's sessions must write. It wraps the underlying
// tier, and registers a session there just before the session creates its first ephemeral znode.
func (s *Sessions) Tier() tiers.Tier { return &lazy{s.tier, s} }

type lazy struct {
	tiers.Tier
	sessions *Sessions
}

// Submit rejects the transactions of sessions that have ended, and opens the session in the target
// tree if txn creates an ephemeral znode.
func (l *lazy) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	x, ended := l.sessions.find(txn.Session)
	if ended {
		return tiers.Completed(tiers.Receipt{},
			&tiers.OpError{Op: "session", Err: tiers.ErrSessionExpired})
	}
	if x == nil {
		return l.Tier.Submit(ctx, txn)
	}
	x.order.Lock()
	defer x.order.Unlock()
	for i := range txn.Ops {
		if op := &txn.Ops[i]; op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() {
			l.sessions.open(ctx, x, op.Path)
		}
	}
	return l.Tier.Submit(ctx, txn)
}

// find returns the live session with the given ID, or nil. ended reports that this table issued the
// ID and the session has since ended. For a session opened elsewhere, it returns nil and false.
func (s *Sessions) find(id tiers.SessionID) (x *session, ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x = s.live[id]; x != nil {
		return x, false
	}
	member, incarnation := id.Home()
	past, _ := tiers.NewSessionID(origin.Member, origin.Incarnation, s.last)
	return nil, member == origin.Member && incarnation == origin.Incarnation && id <= past
}

// open registers the session x with the tier that stores path, unless it is already registered
// there. The caller must hold x.order.
func (s *Sessions) open(ctx context.Context, x *session, path string) {
	t := s.tierOf(path)
	s.mu.Lock()
	_, known := x.opened[t]
	x.opened[t] = path
	timeout := x.timeout
	s.mu.Unlock()
	if known {
		return
	}
	// Open the session without waiting for the result. A session's transactions apply in order, so
	// the next one either finds the session open or fails.
	t.Submit(ctx, openSession(x.id, path, timeout)).Then(func(_ tiers.Receipt, err error) {
		if err != nil {
			s.mu.Lock()
			delete(x.opened, t)
			s.mu.Unlock()
		}
	})
}

// tierOf returns the tier that stores path. If the session table wraps a Router, that is the tier
// to which path is routed; otherwise it is the wrapped tier itself.
func (s *Sessions) tierOf(path string) tiers.Tier {
	if r, ok := s.tier.(*tiers.Router); ok {
		_, t := r.Route(path)
		return t
	}
	return s.tier
}

// Uncopied implements tiers.CacheBypasser.
func (l *lazy) Uncopied() tiers.Tier {
	return &lazy{tiers.Uncached(l.Tier), l.sessions}
}

// Feed implements tiers.Feeder.
func (l *lazy) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(l.Tier, q) }

// ReadsParts implements [tiers.PartsReader].
func (l *lazy) ReadsParts() bool { return tiers.ReadsParts(l.Tier) }

// Scans implements [tiers.Scanner].
func (l *lazy) Scans(path string) bool { return tiers.Scans(l.Tier, path) }
