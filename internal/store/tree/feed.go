package tree

import (
	"iter"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

// recordFeedChanges logs the paths that commit z changed, so that change feeds can later send them
// to agents' caches. This is the only work that change feeds add to a commit.
func (c *changes) recordFeedChanges(history *feed.History, z tiers.Zxid) {
	for i := range c.undo {
		switch x := &c.undo[i]; {
		case x.session:
		case !x.old.exists():
			history.Created(uint64(z), x.path)
		default:
			var was *access.List
			if a := c.acls.of(x.old); a != openACL {
				was = a.List
			}
			history.Changed(uint64(z), x.path, was)
		}
	}
	history.Commit(uint64(z))
}

// View calls f with a consistent view of the tree, for use by change feeds, whose positions are
// zxids. f runs under the read lock, so it must return quickly, and it must not retain the Moment.
func (t *Tree) View(f func(feed.Moment)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	f(moment{t})
}

// moment implements feed.Moment. It is valid only while Tree.mu is held.
type moment struct{ t *Tree }

func (m moment) History() *feed.History { return &m.t.history }

func (m moment) Progress() tiers.Progress { return tiers.Progress{Zxid: m.t.zxid} }

func (m moment) Read(to *tiers.Change) bool {
	var z state
	znodes := m.t.znodes.packed
	e, _ := znodes.live[znodes.shard(to.Path)].probableEntry(znodes.mark(to.Path))
	if e != nil && e.key == to.Path {
		to.Path = e.key // share the tree's copy of the string
		m.t.unpack(e.key, m.t.znodes.complete(e.key, e.value), &z)
	} else if m.t.lookup(to.Path, &z) == nil {
		return false
	}
	to.Stat, to.Data, to.ACL = z.stat(), z.data, z.acl.Entries
	return true
}

func (m moment) Children(path string) iter.Seq[string] { return m.t.lists[path].all() }
