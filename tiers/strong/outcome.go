package strong

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Outcome tells what became of a write, by a linearizable read of what the tree remembers. Without
// settle the answer may be FateOpen. With it, a write that has not been applied is sealed: from
// then on it never will be, wherever it still waits.
//
// Errors: ErrBadArguments (no such write was ever given out), ErrUnavailable, ErrClosed, ctx's.
func (t *Tier) Outcome(ctx context.Context, id tiers.WriteID, settle bool) (tiers.Outcome, error) {
	return t.seals.settle(ctx, settle, func() (tiers.Outcome, []tree.Sealing) {
		return t.tree.Outcome(id), []tree.Sealing{{Write: id}}
	})
}

// OutcomeOf is Outcome for a caller that knows the session and the request. sent is a time before
// which the write was not submitted, if the caller knows one: it helps to tell FateNever from
// FateForgotten. The result is FateAmbiguous if the session may have reused the request ID.
func (t *Tier) OutcomeOf(
	ctx context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time,
	settle bool,
) (tiers.Outcome, error) {
	if session == 0 || request == 0 {
		return tiers.Outcome{}, &tiers.OpError{
			Op:  "outcome",
			Err: fmt.Errorf("%w: a session and a request are needed", tiers.ErrBadArguments),
		}
	}
	return t.seals.settle(ctx, settle, func() (tiers.Outcome, []tree.Sealing) {
		return t.tree.FindRequest(session, request, sent)
	})
}
