package coord

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// Outcome determines the result of a write to the replicated tree whose response was lost. The id
// comes from the [tiers.UnknownOutcomeError] that the write returned. The write was applied (the
// outcome has its zxid and first created path), failed, was never applied, or is forgotten because
// it is older than the cluster's last 65,536 writes, or than the last 31 MiB of their paths.
//
// The result is final: if the write has not been applied yet, Outcome ensures that it never will
// be, even if it is still queued somewhere. Outcome may be called on any member, even after an
// election or a restart of the member that accepted the write. Writes to the eventual tier complete
// immediately and have no ID.
//
// Outcome returns strata.ErrBadArguments if id was never issued, strata.ErrUnavailable if there
// is no quorum, strata.ErrClosed, or the error of ctx.
func (n *Node) Outcome(ctx context.Context, id tiers.WriteID) (tiers.Outcome, error) {
	return n.outcome(ctx, id, true)
}

// LookOutcome looks up the result of a write whose response was lost. Unlike [Node.Outcome], it
// does not cancel a write that may still be applied, but reports it as [tiers.FateOpen].
func (n *Node) LookOutcome(ctx context.Context, id tiers.WriteID) (tiers.Outcome, error) {
	return n.outcome(ctx, id, false)
}

// OutcomeOf is like [Node.Outcome], but identifies the write by its session and request ID, which
// is the xid for a ZooKeeper client. If settle is false, it behaves like [Node.LookOutcome].
//
// sent is a lower bound on when the write was sent, by the members' clocks, or zero if unknown. A
// write that is not found is reported as forgotten, unless sent or an earlier write of the same
// session shows that it would still be in the cluster's history.
//
// The result is [tiers.FateAmbiguous] if the session may have used request for more than one write
// since sent, as clients do that restart their xids on every connection. A restart is detected only
// once a write of the new connection is decided. Until then the result describes the previous
// connections, unless sent excludes them.
func (n *Node) OutcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
	sent time.Time, settle bool) (_ tiers.Outcome, err error) {
	defer n.catchUpAgent(ctx, &err)
	if err := ctxerr.Of(ctx); err != nil {
		return wrapOutcomeError(tiers.Outcome{}, err)
	}
	o, err := n.backend.outcomeOf(ctx, session, request, sent, settle)
	return wrapOutcomeError(o, err)
}

func (n *Node) outcome(
	ctx context.Context, id tiers.WriteID, settle bool,
) (_ tiers.Outcome, err error) {
	defer n.catchUpAgent(ctx, &err)
	if n.forwards() {
		r, err := n.forward(ctx, forwardRequest{Op: forwardOutcome, Write: id, Settle: settle}, nil)
		r.Outcome.Err = r.OutcomeErr.decode()
		return r.Outcome, err
	}
	m, err := asMember(ctx, n, "look up the outcome of a write")
	if err != nil {
		return tiers.Outcome{}, err
	}
	return wrapOutcomeError(m.strong.Outcome(ctx, id, settle))
}

func wrapOutcomeError(o tiers.Outcome, err error) (tiers.Outcome, error) {
	if err != nil {
		return tiers.Outcome{}, fmt.Errorf("coord: %w", err)
	}
	return o, nil
}

func (m *member) outcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
	sent time.Time, settle bool) (tiers.Outcome, error) {
	return m.strong.OutcomeOf(ctx, session, request, sent, settle)
}
