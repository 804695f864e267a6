// Package readonly is the tier of local reads. Every member answers at once from its own copy of
// the replicated tree, and says how old that copy is. Writes, fresh reads and syncs go to the
// strong tier.
//
// Answers always show a prefix of the one commit order. A member that has not caught up since its
// start, or is further behind than the route allows, fails with [tiers.StaleError]. So it never
// reports a znode as missing because it does not know it yet.
package readonly

import (
	"context"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Replica is this member's copy of the replicated tree.
type Replica interface {
	// ReadLocal answers from the copy as it is.
	ReadLocal(q tiers.Query) (tiers.View, error)
	// ReadPlaced is FollowLocal for a read that need not wait for its place. If it must, ok is
	// false and nothing was done.
	ReadPlaced(q tiers.Query, after *tiers.Pending) (v tiers.View, ok bool, err error)
	// FollowLocal answers from the copy once `after` is applied here, and before any txn that this
	// member submits later.
	FollowLocal(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending
	// CaughtUp returns a time of which the copy has everything that was committed before: the
	// latest that is known. known is false until the member has caught up once.
	CaughtUp() (at time.Time, known bool)
	// Refusal is not called: a copy that lags behind must not refuse writes.
	//
	// Deprecated: return nothing. Submit of the tier that keeps the tree refuses invalid txns.
	Refusal(txn *tiers.Txn) (tiers.Receipt, error)
	// WaitZxid waits until the copy has reached z. Errors: ctx's, ErrClosed.
	WaitZxid(ctx context.Context, z tiers.Zxid) error
}

// Options of a [Tier].
type Options struct {
	// MaxStaleness is the age beyond which reads fail; 0: never. A smaller value gives fresher
	// reads, but they fail sooner in a minority.
	MaxStaleness time.Duration
}

// Tier shows the tree of another tier from this member's copy. Its methods may be called
// concurrently.
type Tier struct {
	replica Replica
	writes  tiers.Tier
	opts    Options
}

var (
	_ tiers.Tier       = (*Tier)(nil)
	_ tiers.SharedTree = (*Tier)(nil)
	_ tiers.Feeder     = (*Tier)(nil)
)

// New returns a tier that reads from replica. writes is the tier that keeps the tree.
func New(replica Replica, writes tiers.Tier, opts Options) *Tier {
	return &Tier{replica: replica, writes: writes, opts: opts}
}

// TreeOf returns the tier that keeps the tree.
func (t *Tier) TreeOf() tiers.Tier { return t.writes }

// Contract is that of the tier that keeps the tree, without the promises that local reads can't
// keep.
func (t *Tier) Contract(path string) tiers.Contract {
	c := t.writes.Contract(path)
	c.Tier, c.Linearizable, c.MaxStaleness = "readonly", false, t.opts.MaxStaleness
	return c
}

// caughtUp returns the time that the copy shows, or an error if path must not be read from it.
func (t *Tier) caughtUp(path string) (time.Time, error) {
	at, known := t.replica.CaughtUp()
	if known && t.opts.MaxStaleness == 0 {
		return at, nil // without a look at the clock, which costs as much as a small read
	}
	age := time.Since(at)
	if !known {
		age = 0
	}
	if !known || age > t.opts.MaxStaleness {
		return at, &tiers.StaleError{
			Path:      path,
			Staleness: age,
			Bound:     t.opts.MaxStaleness,
			Known:     known,
		}
	}
	return at, nil
}

// Read answers from the copy; with q.Fresh it asks the tier that keeps the tree.
func (t *Tier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Fresh {
		return t.writes.Read(ctx, q)
	}
	if q.AtLeast > 0 {
		if err := t.replica.WaitZxid(ctx, q.AtLeast); err != nil {
			return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
		}
	}
	at, err := t.caughtUp(q.Path) // before the read, so that it holds for what the read sees
	if w := q.Watch; w != nil && w.Rearm && q.Prefix {
		// The watch reports later changes, so the replica's position matters instead of its age.
		err = t.reached(q.Path, w.Since)
	}
	if err != nil {
		return tiers.View{}, err
	}
	v, err := t.replica.ReadLocal(q)
	v.Staleness = time.Since(at)
	return v, err
}

// reached returns ErrStale unless the replica has applied zxid.
func (t *Tier) reached(path string, zxid tiers.Zxid) error {
	v, err := t.replica.ReadLocal(tiers.Query{Path: path, Want: tiers.WantNothing})
	if err == nil && v.Zxid < zxid {
		return &tiers.StaleError{Path: path, Bound: t.opts.MaxStaleness}
	}
	return err
}

// Submit passes txn to the tier that keeps the tree. It never refuses a txn by the copy, which may
// lag behind what the caller has heard from another client.
func (t *Tier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	return t.writes.Submit(ctx, txn)
}

// Follow answers from the copy at q's place. With q.Fresh, or if the copy has not reached
// q.AtLeast, it asks the tier that keeps the tree, whose answer is newer than anything the caller
// has seen.
func (t *Tier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	after = after.Below()
	if q.Fresh {
		return t.writes.Follow(ctx, q, after)
	}
	at, err := t.caughtUp(q.Path)
	if err != nil {
		return tiers.Completed(tiers.Receipt{}, err)
	}
	if q.AtLeast > 0 {
		switch v, err := t.replica.ReadLocal(tiers.Query{Path: q.Path, Want: tiers.WantNothing}); {
		case err != nil:
			return tiers.Completed(tiers.Receipt{Zxid: v.Zxid}, err)
		case v.Zxid < q.AtLeast:
			return t.writes.Follow(ctx, q, after)
		}
	}
	if v, ok, err := t.replica.ReadPlaced(q, after); ok {
		v.Staleness = time.Since(at)
		return tiers.Completed(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
	}
	in := t.replica.FollowLocal(ctx, q, after)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		r.View.Staleness = time.Since(at)
		if bound := t.opts.MaxStaleness; err == nil && bound > 0 && r.View.Staleness > bound {
			// It waited for its place for so long that its age is no longer known to be within the
			// bound.
			err = &tiers.StaleError{
				Path:      q.Path,
				Staleness: r.View.Staleness,
				Bound:     bound,
				Known:     true,
			}
		}
		p.Complete(r, err)
	})
	return p
}

// Feed begins a feed of the tree's changes at this member.
func (t *Tier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(t.writes, q) }

// Touch goes to the tier that keeps the tree. So do watches: they are where the copy changes.
func (t *Tier) Touch(id tiers.SessionID) { t.writes.Touch(id) }

// AddWatch arms a watch from now on.
func (t *Tier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	return t.writes.AddWatch(path, scope, w)
}

// HasWatch reports whether w has that watch.
func (t *Tier) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.writes.HasWatch(w, path, scope)
}

// Unwatch removes watches of w.
func (t *Tier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.writes.Unwatch(w, path, scope)
}
