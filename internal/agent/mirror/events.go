package mirror

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// rankedEvent is an event with a sort key. The events of one update are ordered by zxid, and within
// a transaction by rank, which reproduces the order in which a member emits them.
type rankedEvent struct {
	tiers.Event

	rank int8
}

const (
	rankDeleted  int8 = iota // deletions, with children before their parents
	rankChanged              // creations and data changes, with parents before their children
	rankChildren             // child list changes, after the events of the children themselves
)

func (a *rankedEvent) compare(b *rankedEvent) int {
	byPath := strings.Compare(a.Path, b.Path)
	if a.rank == rankDeleted {
		byPath = -byPath
	}
	return cmp.Or(cmp.Compare(a.Zxid, b.Zxid), cmp.Compare(a.rank, b.rank), byPath)
}

// events derives watch events, in commit order, from znode changes that have already been applied
// to c. If clusterChanged is set, the previous contents came from another cluster or tree, so
// versions are not comparable and every znode counts as changed. The caller must hold c.mu.
func (c *Copy) events(steps []step, clusterChanged bool) (all []rankedEvent) {
	add := func(rank int8, t tiers.EventType, n *node, z tiers.Zxid) {
		e := rankedEvent{rank: rank, Type: t, Path: n.Path, Zxid: z, ACL: n.ACL}
		if rank == rankChanged {
			e.Data = n.Data
		}
		if !c.replicated {
			e.Zxid = c.m.up.Zxid()
		} else if clusterChanged { // z may stem from the previous contents
			e.Zxid = min(z, max(c.zxid, c.m.up.Zxid()))
		}
		all = append(all, e)
	}
	for i := range steps {
		old, now := steps[i].old, steps[i].now
		// In the eventual tier, a different Czxid means that another session's znode has taken over
		// the path, not that the znode was deleted and recreated.
		again := old != nil && now != nil && old.Stat.Czxid != now.Stat.Czxid && c.replicated &&
			!watch.MovedIn(&old.Stat, &now.Stat)
		if now == nil {
			add(rankDeleted, tiers.NodeDeleted, old, c.deletionZxid(old))
		} else if again {
			add(rankDeleted, tiers.NodeDeleted, old, min(c.deletionZxid(old), now.Stat.Czxid))
		}
		if now == nil {
			continue
		}
		if old == nil || again {
			add(rankChanged, tiers.NodeCreated, now, now.Stat.Czxid)
			if now.Stat.NumChildren > 0 {
				add(rankChildren, tiers.NodeChildrenChanged, now, now.Stat.Pzxid)
			}
			continue
		}
		if clusterChanged || old.Stat.Mzxid != now.Stat.Mzxid ||
			old.Stat.Version != now.Stat.Version ||
			!bytes.Equal(old.Data, now.Data) && !isQuotaUsage(now.Path) {
			add(rankChanged, tiers.NodeDataChanged, now, now.Stat.Mzxid)
		}
		if clusterChanged || old.Stat.Pzxid != now.Stat.Pzxid ||
			old.Stat.Cversion != now.Stat.Cversion ||
			old.Stat.NumChildren != now.Stat.NumChildren {
			add(rankChildren, tiers.NodeChildrenChanged, now, now.Stat.Pzxid)
		}
	}
	slices.SortFunc(all, func(a, b rankedEvent) int { return a.compare(&b) })
	return all
}

// isQuotaUsage reports whether the znode at path holds the usage of a quota. Members update that
// without a new version or an event, so feeds report only the updates that change its length.
func isQuotaUsage(path string) bool {
	return strings.HasPrefix(path, "/zookeeper/quota/") && strings.HasSuffix(path, "/zookeeper_stats")
}

// reportCorrections reports the applied changes that contradict the cache's previous contents,
// which had all commits up to the zxid verified. Those contents came from a diverged replica, and no
// member sends events for their repair. Unless the subtree was and is complete, a znode may also
// appear or disappear because of an ACL. The caller must hold c.mu.
func (c *Copy) reportCorrections(steps []step, verified tiers.Zxid, complete bool) {
	if verified == 0 || c.nodes[c.path] == nil {
		return
	}
	var suspect []step
	for _, s := range steps {
		switch {
		case !complete && (s.old == nil || s.now == nil):
		case s.now == nil && c.deletionZxid(s.old) > verified:
		case s.now == nil || s.now.Stat.Mzxid <= verified || s.now.Stat.Pzxid <= verified:
			suspect = append(suspect, s)
		}
	}
	for _, e := range c.events(suspect, false) {
		if e.Zxid <= verified {
			c.m.up.Correct(e.Event)
		}
	}
}

// deletionZxid returns an upper bound on the zxid at which n was deleted, because feeds do not
// report it. The bound is the last child list change of n's nearest surviving ancestor. If an
// ancestor was recreated after n was created, n must have been deleted before that, so the bound is
// that ancestor's creation zxid.
func (c *Copy) deletionZxid(n *node) (at tiers.Zxid) {
	for path := n.Path; path != c.path; {
		path = tiers.ParentPath(path)
		switch up := c.nodes[path]; {
		case up == nil:
		case up.Stat.Czxid > n.Stat.Czxid:
			at = up.Stat.Czxid
		case at == 0:
			return up.Stat.Pzxid
		default:
			return at
		}
	}
	if at == 0 {
		at = max(c.zxid, newest(&n.Stat))
	}
	return at
}
