package strong

import (
	"context"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Read answers from this member's tree when it has caught up with all that was acknowledged before;
// with Prefix, which takes any prefix of the commit order, at once. Behind unanswered txns of its
// session it is a Follow.
func (t *Tier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.AtLeast > 0 {
		if err := t.WaitZxid(ctx, q.AtLeast); err != nil {
			return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
		}
	}
	if w := q.Watch; w != nil && w.Rearm && q.Want != tiers.WantData && t.tree.Zxid() >= w.Since {
		q.Prefix = true // the watch reports later changes, so rearming it needs no quorum
	}
	follow := t.Follow
	switch {
	case q.Prefix && !q.Fresh && !t.removed.Load():
		if v, ok, err := t.ReadPlaced(q, nil); ok {
			return v, err
		}
		follow = t.FollowLocal
	case !q.Local && (q.Session == 0 ||
		!t.backlog.Holds(q.Session) && !t.outbox.Unanswered(q.Session)):
		if err := t.rounds.catchUp(ctx); err != nil {
			return tiers.View{
					Zxid: t.tree.Zxid(),
				}, &tiers.OpError{
					Op: "read", Path: q.Path, Err: err,
				}
		}
		return t.tree.Read(q)
	}
	r, err := follow(context.WithoutCancel(ctx), q, nil).Wait(ctx) // which sees to ctx
	if r.View.Zxid == 0 {
		r.View.Zxid = r.Zxid
	}
	return r.View, err
}

// Follow answers q behind `after` and all that was acknowledged before the call; see order.Outbox.
func (t *Tier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	if t.backlog.Busy() {
		return t.backlog.Follow(ctx, q, after, t.placer.follow)
	}
	return t.placer.follow(ctx, q, after)
}

// ReadLocal answers from this member's tree at once: a prefix of the commit order, of the age that
// Freshness tells.
func (t *Tier) ReadLocal(q tiers.Query) (tiers.View, error) { return t.tree.Read(q) }

// ReadPlaced answers q from this member's tree if its place behind `after` is reached already; else
// ok is false.
func (t *Tier) ReadPlaced(
	q tiers.Query, after *tiers.Pending,
) (v tiers.View, ok bool, err error) {
	return t.placer.readPlaced(q, after)
}

// FollowLocal answers q from this member's tree once `after` is applied here, and before any later
// txn of this member.
func (t *Tier) FollowLocal(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	if t.backlog.Busy() {
		return t.backlog.Follow(ctx, q, after, t.placer.followLocal)
	}
	return t.placer.followLocal(ctx, q, after)
}

// WaitZxid returns when this member has applied z.
func (t *Tier) WaitZxid(
	ctx context.Context, z tiers.Zxid,
) error {
	return t.zxid.wait(ctx, uint64(z))
}

// Freshness returns how old this member's state may be: it holds everything that was committed that
// long ago. known is false until the member has caught up once.
func (t *Tier) Freshness() (age time.Duration, known bool) { return t.fresh.age() }

// CaughtUp returns a moment of which this member's state holds everything that was committed
// before. It is learnt from the read rounds, and by one of its own when those are too long ago.
func (t *Tier) CaughtUp() (at time.Time, known bool) {
	if at := t.fresh.at.Load(); at != nil {
		return *at, true
	}
	return time.Time{}, false
}

// ReadOnly reports whether this member has not been able to confirm a majority for
// Config.ReadOnlyAfter. Queries with Local are then answered from its own tree. A member that has
// not caught up since its start is not in read-only mode: it has nothing to show.
func (t *Tier) ReadOnly() bool { return t.mode.readOnly.Load() }

// ReadOnlyChanged returns a channel that is closed at the next change of ReadOnly.
func (t *Tier) ReadOnlyChanged() <-chan struct{} {
	t.mode.mu.Lock()
	defer t.mode.mu.Unlock()
	return t.mode.changed
}
