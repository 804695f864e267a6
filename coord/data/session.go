package data

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// sessionTree is a Tree that is a session, or embeds one.
type sessionTree interface {
	ID() tiers.SessionID
	Context() context.Context
}

var _ sessionTree = (*session.Session)(nil)

// writerOf returns the tier through which the writes to t are sent.
//
// The cancellation of a session's context stops no write. Close cancels it before it waits for the
// holders of locks, which may still have to write their results.
func writerOf(t Tree) tiers.Tier {
	if s, ok := t.(sessionTree); ok {
		return &sessionTier{t.Tier(), s.ID(), s.Context()}
	}
	return t.Tier()
}

// sessionTier submits every transaction in one session.
type sessionTier struct {
	tiers.Tier
	id    tiers.SessionID
	alive context.Context // the session's context
}

var _ tiers.PartsReader = (*sessionTier)(nil)

func (t *sessionTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	txn.Session, txn.SessionGuard = t.id, true
	// A write that a rate limit has queued at the member would delay the session's locks.
	txn.Waits = !txn.Waited
	in := t.Tier.Submit(ctx, txn)
	out := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		moved := errors.Is(err, tiers.ErrSessionMoved) && !errors.Is(err, tiers.ErrUnknownOutcome)
		if moved && t.alive.Err() != nil {
			r.Results, err = nil, abandonedError{err}
		}
		out.Complete(r, err)
	})
	return out
}

// ReadsParts implements tiers.PartsReader.
func (t *sessionTier) ReadsParts() bool { return tiers.ReadsParts(t.Tier) }

// Scans implements tiers.Scanner.
func (t *sessionTier) Scans(path string) bool { return tiers.Scans(t.Tier, path) }

// abandonedError replaces tiers.ErrSessionMoved, with which tiers reject a session that its holder
// has given up, as it does when the lease runs out. To the application, that session has expired.
type abandonedError struct{ moved error }

func (e abandonedError) Error() string   { return tiers.ErrSessionExpired.Error() }
func (e abandonedError) Unwrap() []error { return []error{tiers.ErrSessionExpired, e.moved} }
