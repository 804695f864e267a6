package mirror

import (
	"errors"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

var errUncertain = errors.New("the cache cannot determine the result")

// isLocalSubtree reports whether q reads a subtree, and accepts the state that the cache has.
func isLocalSubtree(q *tiers.Query) bool {
	return q.Want == tiers.WantSubtree && q.Local && !q.Fresh && q.Watch == nil
}

// answerSubtree executes a WantSubtree query on the state of c. It never consults another cached
// subtree, even a nested one, because two states can hold half of a transaction. ok is false if the
// member might return other znodes for that state. The caller must hold c.mu.
func (c *Copy) answerSubtree(q *tiers.Query, v *tiers.View) (ok bool, err error) {
	// A nested route has its own guarantees, and a digest can reveal znodes that are not cached.
	isDigest := func(id tiers.Identity) bool { return id.Scheme == "digest" }
	if !c.replicated || c.m.containsRoute(q.Path) || !c.whole && slices.ContainsFunc(q.Caller, isDigest) {
		return false, nil
	}

	state := *v
	err = q.ReadSubtree(v, func(one tiers.Query) (tiers.View, error) {
		part := state
		if one.Want == tiers.WantChildren { // the list lacks the znodes that this process may not read
			if l := c.lists[one.Path]; l != nil {
				part.Children = l.sorted()
			}
			return part, nil
		}
		if c.denies(c.nodes[one.Path], one.Caller) {
			return part, &tiers.OpError{Op: "read", Path: one.Path, Err: tiers.ErrNoAuth}
		}
		certain, err := c.answer(&one, one.Path, &part)
		if !certain {
			return part, errUncertain
		}
		return part, err
	})
	if errors.Is(err, errUncertain) {
		return false, nil
	}
	return true, err
}

// denies reports whether a member would certainly refuse to show n, which may be nil, to the
// caller. For an agent without credentials, a member adds only the identity of its address.
func (c *Copy) denies(n *node, caller []tiers.Identity) bool {
	if n == nil || c.m.cfg.Own || n.readableBy(caller) {
		return false
	}
	return !slices.ContainsFunc(n.ACL, func(e tiers.ACL) bool {
		return e.Who.Scheme == "ip" && e.Perms&tiers.PermRead != 0
	})
}
