package strong

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// readPlacer orders reads relative to this member's transactions. Each read runs after a given
// transaction, which is either still in the outbox or already applied.
type readPlacer struct {
	*engine
	*hooks
	tree    *tree.Tree
	backlog *order.Backlog
	outbox  *order.Outbox
	placed  *placedReads
	rounds  *readRounds
	mode    *readOnlyMode
}

// follow starts a linearizable read for Tier.Follow, once overload no longer delays the requests
// that precede it.
func (fo *readPlacer) follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	if q.Local && fo.mode.readOnly.Load() && !fo.removed.Load() {
		return fo.followReadOnly(ctx, q, after)
	}
	now := time.Now()
	if err := fo.mode.checkAvailable(now); err != nil {
		return tiers.Completed(
			tiers.Receipt{Zxid: fo.tree.Zxid()}, &tiers.OpError{Op: "read", Path: q.Path, Err: err},
		)
	}
	f := &order.Read{Query: q, QueuedAt: now}
	if fo.outbox.Len() > 0 {
		f.After, _ = fo.placeOf(after, q.Session)
	}
	cancelWith(ctx, f)
	fo.placeLinearizable(f, now)
	return &f.Pending
}

// placeLinearizable queues f as a linearizable read. It runs at its position among this member's
// transactions, at the latest when this member has applied the index of the next ReadIndex round.
func (fo *readPlacer) placeLinearizable(f *order.Read, now time.Time) {
	if err := fo.outbox.FollowLinear(f); err != nil {
		f.Pending.Complete(tiers.Receipt{}, err)
		return
	}
	if f.Query.Local && fo.mode.readOnly.Load() { // read-only mode began while f was being queued
		fo.mode.releaseLocal()
	}
	fo.rounds.add(roundWaiter{deadline: now.Add(fo.cfg.Patience), placed: f})
}

// followReadOnly serves a read that accepts stale data while the member has no quorum. The read
// waits only for the transaction that precedes it.
func (fo *readPlacer) followReadOnly(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	if err := fo.mode.checkLocal(&q); err != nil {
		return tiers.Completed(tiers.Receipt{Zxid: fo.tree.Zxid()}, err)
	}
	f := &order.Read{Query: q, QueuedAt: time.Now(), Shown: true}
	f.After, _ = fo.outbox.PlaceOf(after, q.Session)
	cancelWith(ctx, f)
	fo.placeLocal(f)
	return &f.Pending
}

// placeLocal runs f on the local tree once the preceding transaction has been applied.
func (fo *readPlacer) placeLocal(f *order.Read) {
	switch waits, err := fo.outbox.FollowLocal(f); {
	case err != nil:
		f.Pending.Complete(tiers.Receipt{}, err)
	case !waits:
		var a answer
		fo.placed.read(f, &a)
		complete(f, &a)
	}
}

// followLocal starts a local read for Tier.FollowLocal, once overload no longer delays the requests
// that precede it.
func (fo *readPlacer) followLocal(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	if v, ok, err := fo.readPlaced(q, after); ok {
		return tiers.Completed(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
	}
	f := &order.Read{Query: q, QueuedAt: time.Now()}
	number, behindRead := fo.outbox.PlaceOf(after, q.Session)
	f.After = number
	cancelWith(ctx, f)
	if behindRead {
		fo.placeLinearizable(f, f.QueuedAt)
	} else {
		fo.placeLocal(f)
	}
	return &f.Pending
}

// readPlaced implements Tier.ReadPlaced.
func (fo *readPlacer) readPlaced(
	q tiers.Query, after *tiers.Pending,
) (v tiers.View, ok bool, err error) {
	if fo.backlog.Holds(q.Session) {
		return v, false, nil
	}
	if ok, err = fo.outbox.Reached(after, q.Session); !ok || err != nil {
		return v, ok, err
	}
	v, err = fo.tree.Read(q)
	return v, true, err
}
