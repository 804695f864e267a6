package mirror

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// A fresh read waits for the cache for minCatchUp plus three round trips to the member, up to
// maxCatchUp. A progress report can follow one that is in flight, and can pass through a relay.
const minCatchUp, maxCatchUp = 250 * time.Millisecond, time.Second

var errUncertain = errors.New("the cache cannot determine the result")

// isLocalSubtree reports whether q reads a subtree, and accepts the state that the cache has.
func isLocalSubtree(q *tiers.Query) bool {
	return q.Want == tiers.WantSubtree && q.Local && !q.Fresh && q.Watch == nil
}

// readFreshSubtree serves a WantSubtree query that has both Fresh and Local. It avoids transferring
// a cached subtree: one small strong read yields the member's zxid, and any state from that zxid on
// includes every write that was acknowledged before the call. If the cache does not reach the zxid
// in time, or cannot determine the result, the member serves the query.
func (t *Tier) readFreshSubtree(
	ctx context.Context, q tiers.Query, c tiers.Contract,
) (tiers.View, error) {
	q.Local = false
	x := t.mirror.find(q.Path)
	if x == nil || !x.isReady() || !c.ReplicatedZxids || t.up.containsRoute(q.Path) {
		return t.readThrough(ctx, q, c)
	}

	began := time.Now()
	latest, err := t.up.Read(ctx, tiers.Query{
		Path: q.Path, Want: tiers.WantNothing, Fresh: true, Session: q.Session, Caller: q.Caller,
	})
	if err != nil {
		return tiers.View{}, err
	}
	if !x.awaitZxid(ctx, latest.Zxid, min(minCatchUp+3*time.Since(began), maxCatchUp)) {
		return t.readThrough(ctx, q, c)
	}

	// The zxid covers the marks and barriers from before the call. Later ones belong to concurrent
	// requests, and would send most reads to the member in a busy cluster.
	cached, seen := q, t.marks.of(q.Session)
	cached.Fresh, cached.Local = false, true
	need := requirement{zxid: latest.Zxid, ignoresBarriers: true}
	v, ok, err := t.mirror.read(&cached, &need, false)
	if !ok || lacksChildren(&v) || !t.position(&cached, &c, &seen, &v, err) {
		return t.readThrough(ctx, q, c)
	}
	v.Staleness = 0
	for i := range v.Parts {
		v.Parts[i].View.Staleness = 0
	}
	return v, err
}

// lacksChildren reports whether ACLs have hidden a znode of the subtree v from the cache. The
// member may still show it, because the caller can have identities that a relay does not know.
func lacksChildren(v *tiers.View) bool {
	want := 1 // the root
	for i := range v.Parts {
		want += int(v.Parts[i].View.Stat.NumChildren)
	}
	return len(v.Parts) > 0 && len(v.Parts) < want
}

// awaitZxid reports whether c reaches zxid within the timeout. Unlike a barrier, it does not keep
// other clients from reading c meanwhile.
func (c *Copy) awaitZxid(ctx context.Context, zxid tiers.Zxid, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		c.skipUnchanged()
		c.mu.RLock()
		reached := c.zxidNow() >= zxid
		c.mu.RUnlock()
		if reached {
			return true
		}
		c.requestProgress()
		if retry.Sleep(ctx, progressPause) != nil {
			return false
		}
	}
}

// answerSubtree executes a WantSubtree query on the state of c. It never consults another cached
// subtree, even a nested one, because two states can hold half of a transaction. It misses if the
// member might return other znodes for that state. The caller must hold c.mu.
func (c *Copy) answerSubtree(q *tiers.Query, v *tiers.View) (cached bool, err error) {
	// A nested route has its own guarantees, and a digest can reveal znodes that are not cached.
	maySeeMore := !c.whole && agentclient.HasDigests(q.Caller)
	if !c.replicated || c.m.up.containsRoute(q.Path) || maySeeMore {
		return miss, nil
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
		return miss, nil
	}
	return hit, err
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
