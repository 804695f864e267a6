package strong

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// timeouts fails requests that have been pending for longer than Config.Patience.
type timeouts struct {
	*engine
	tree   *tree.Tree
	outbox *order.Outbox
	placed *placedReads
	rounds *readRounds
}

// run periodically fails overdue requests until ctx is canceled.
func (to *timeouts) run(ctx context.Context) {
	for now := range align.Ticks(ctx, to.cfg.Patience/10) {
		forwarded := to.failOverdue(now.Add(-to.patience()))
		to.lag.recordOverdue(forwarded, to.peerTimeout())
	}
}

// patience extends Config.Patience for slow links and disks. A write waits for up to four fsyncs:
// the previous batch and its own, on the leader and on a follower.
//
// A member that is read-only with an unhealthy disk fails requests sooner, so that its clients
// have time to retry on another member.
func (to *timeouts) patience() time.Duration {
	if to.rounds.mode.readOnly.Load() && to.disk.Unfit() != nil {
		return min(to.cfg.Patience, to.cfg.ReadOnlyAfter)
	}
	patience := to.extended(to.cfg.Patience)
	if to.disk.Trouble() == nil {
		patience += 4 * min(to.disk.Activity().Slowest, to.cfg.MaxHeartbeat)
	}
	return patience
}

// failOverdue fails the requests that were queued before the given time. Transactions that were
// already forwarded to the leader fail with an unknown outcome, and are returned. It is safe for
// concurrent use, because a quarantine and the member's removal also call it.
func (to *timeouts) failOverdue(before time.Time) (forwarded []*tiers.Pending) {
	refused, unknown, reads, orphans := to.outbox.Overdue(before)
	cause := to.unavailable()
	at := tiers.Receipt{Zxid: to.tree.Zxid()}
	for _, x := range refused {
		x.Pending.Complete(at, &tiers.OpError{Op: "submit", Path: firstPath(&x.Txn), Err: cause})
	}
	for _, p := range unknown {
		p.Complete(at, p.Unknown(cause))
	}
	for _, f := range reads {
		f.Pending.Complete(at, &tiers.OpError{Op: "read", Path: f.Query.Path, Err: cause})
	}
	completeReads(orphans, to.placed.readAll(orphans))
	to.rounds.failOverdue(before, cause)
	return unknown
}
