package coord

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Outcome tells what became of a write to the replicated tree whose answer was lost: applied (zxid,
// first created path), failed, never, or forgotten, which is older than the last 65,536 writes of
// the cluster. id is in the *tiers.UnknownOutcomeError; any member can be asked, also after
// elections and after the restart of the member that took the write. The answer is final: a write
// that has not been applied up to now is sealed, and never will be, wherever it still waits. Writes
// to the eventual tier need no id: they are answered at once.
//
// Errors: tiers.ErrBadArguments (no such write was given out), tiers.ErrUnavailable without a
// majority, tiers.ErrClosed, ctx's.
func (n *Node) Outcome(ctx context.Context, id tiers.WriteID) (tiers.Outcome, error) {
	return n.outcome(ctx, id, true)
}

// LookOutcome is Outcome, but seals nothing: the answer may be tiers.FateOpen.
func (n *Node) LookOutcome(ctx context.Context, id tiers.WriteID) (tiers.Outcome, error) {
	return n.outcome(ctx, id, false)
}

// OutcomeOf is Outcome for callers that know the session and the request of a txn: of a ZooKeeper
// client, its xid. sent is a time, by the members' clocks, before which the write was not sent;
// zero if none is known. Without it, and without an earlier write of the session among those that
// are remembered, a write that is not found counts as forgotten. settle: as Outcome does, else as
// LookOutcome.
//
// The result is tiers.FateAmbiguous if the session may have used request for more than one write
// since sent, as clients do that restart their xids on every connection. A restart is known only
// once a write of the new connection is decided. Until then the result describes the previous
// connections, unless sent excludes them.
func (n *Node) OutcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
	sent time.Time, settle bool) (tiers.Outcome, error) {
	o, err := n.part.outcomeOf(ctx, session, request, sent, settle)
	return told(o, err)
}

func (n *Node) outcome(ctx context.Context, id tiers.WriteID, settle bool) (tiers.Outcome, error) {
	m, err := n.asMember("find out what became of a write")
	if err != nil {
		return tiers.Outcome{}, err
	}
	return told(m.strong.Outcome(ctx, id, settle))
}

func told(o tiers.Outcome, err error) (tiers.Outcome, error) {
	if err != nil {
		return tiers.Outcome{}, fmt.Errorf("coord: %w", err)
	}
	return o, nil
}

func (m *member) outcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
	sent time.Time, settle bool) (tiers.Outcome, error) {
	return m.strong.OutcomeOf(ctx, session, request, sent, settle)
}
