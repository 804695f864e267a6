package mirror

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// Uncopied returns a view of the same tree that bypasses the cache. Its reads and watches go to the
// member, in the member's order, and do not cause subtrees to be cached. It suits clients that use
// a few znodes in a large directory.
func (t *Tier) Uncopied() tiers.Tier { return uncopied{t} }

// uncopied reads from the upstream but writes through the Tier. In the replicated tree, it shares
// the Tier's marks, so that a client can alternate between the two views.
type uncopied struct{ *Tier }

func (u uncopied) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	c := u.up.Contract(q.Path)
	if !c.ReplicatedZxids || q.IsPiece() {
		return u.up.Read(ctx, q)
	}
	u.marks.beginRead(ctx, q.Session)
	v, err := u.up.Read(ctx, u.forMember(q))
	u.recordRead(&q, &c, &v, err)
	return v, err
}

func (u uncopied) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	c := u.up.Contract(q.Path)
	if !c.ReplicatedZxids {
		return u.up.Follow(ctx, q, after)
	}
	u.marks.beginRead(ctx, q.Session)
	in := u.up.Follow(ctx, u.forMember(q), after)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		u.recordRead(&q, &c, &r.View, err)
		p.Complete(r, err)
	})
	return p
}

func (u uncopied) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.Cached {
		return u.newClientFeed(q, false)
	}
	return u.Tier.Feed(q)
}

func (u uncopied) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	return u.up.AddWatch(path, scope, w)
}

func (u uncopied) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return u.up.HasWatch(w, path, scope)
}

func (u uncopied) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return u.up.Unwatch(w, path, scope)
}
