package data

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// sessionTree is a Tree that is a session, or embeds one.
type sessionTree interface {
	ID() tiers.SessionID
}

var _ sessionTree = (*session.Session)(nil)

// writerOf returns the tier through which the writes to t are sent.
//
// It does not consult a session's context. Close cancels that before it waits for the holders of
// locks, which may still have to write their results.
func writerOf(t Tree) tiers.Tier {
	if s, ok := t.(sessionTree); ok {
		return &sessionTier{t.Tier(), s.ID()}
	}
	return t.Tier()
}

// sessionTier submits every transaction in one session.
type sessionTier struct {
	tiers.Tier
	id tiers.SessionID
}

var _ tiers.PartsReader = (*sessionTier)(nil)

var errSessionEnded = fmt.Errorf("%w: open a new session", tiers.ErrSessionExpired)

func (t *sessionTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	txn.Session, txn.SessionGuard = t.id, true
	// A write that a rate limit has queued at the member would delay the session's locks.
	txn.Waits = !txn.Waited
	in := t.Tier.Submit(ctx, txn)
	out := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		// A session whose lease has run out is reported as moved, because its holder gave it up.
		if retry.SessionLost(err) && !errors.Is(err, tiers.ErrUnknownOutcome) {
			r.Results, err = nil, errSessionEnded
		}
		out.Complete(r, err)
	})
	return out
}

// ReadsParts implements tiers.PartsReader.
func (t *sessionTier) ReadsParts() bool { return tiers.ReadsParts(t.Tier) }
