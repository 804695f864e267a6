package strong

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// Outcome reports whether a write was applied, using a linearizable read of the tree's recent
// outcomes. If settle is false, the result may be FateOpen, which means that the write could still
// be applied. If settle is true, a write that has not been applied is sealed, which guarantees that
// it never will be, even if it is still queued on some member.
//
// If settle is true, Outcome returns ErrBadArguments for an id that is known not to have been
// issued. It can also return ErrUnavailable, ErrClosed or the error of ctx.
func (t *Tier) Outcome(ctx context.Context, id tiers.WriteID, settle bool) (tiers.Outcome, error) {
	return t.seals.settle(ctx, settle, func() (tiers.Outcome, []tree.Sealing) {
		return t.tree.Outcome(id), []tree.Sealing{{Write: id}}
	})
}

// OutcomeOf is like Outcome but identifies the write by session and request ID. The time argument,
// if not zero, is the earliest that the write can have been submitted. It helps to distinguish a
// write that never arrived from one that is too old to be remembered. The result is FateAmbiguous
// if the session may have reused the request ID.
func (t *Tier) OutcomeOf(
	ctx context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time,
	settle bool,
) (tiers.Outcome, error) {
	if session == 0 || request == 0 {
		return tiers.Outcome{}, &tiers.OpError{
			Op:  "outcome",
			Err: fmt.Errorf("%w: looking up a write's outcome requires a session ID and a request ID", tiers.ErrBadArguments),
		}
	}
	return t.seals.settle(ctx, settle, func() (tiers.Outcome, []tree.Sealing) {
		return t.tree.FindRequest(session, request, sent)
	})
}
