package mirror

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// Uncopied returns a view of the same tree that bypasses the cache. Its reads and watches go to the
// member, in the member's order, and do not cause subtrees to be cached. It suits clients that use
// a few znodes in a large directory.
func (t *Tier) Uncopied() tiers.Tier { return uncopied{t} }

// uncopied reads from the upstream but writes through the Tier, so that cached reads reflect its
// writes.
type uncopied struct{ *Tier }

// Read reads from the member. A read with Fresh or Prefix takes the place of a read on a strong
// route, such as that of a lock, so later cached reads must not be older than its result either.
func (u uncopied) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := u.up.Read(ctx, q)
	if q.Fresh || q.Prefix {
		if c := u.up.Contract(q.Path); c.ReplicatedZxids {
			u.recordRead(&q, &c, &v, err)
		}
	}
	return v, err
}

func (u uncopied) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	return u.up.Follow(ctx, q, after)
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
