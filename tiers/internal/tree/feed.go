package tree

import (
	"iter"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/feed"
)

// note remembers which znodes commit z has changed, for those who are fed. It is all that a commit
// does for them.
func (t *Tree) recordFeedChanges(z tiers.Zxid) {
	for i := range t.changes.undo {
		switch x := &t.changes.undo[i]; {
		case x.session:
		case x.old == nil:
			t.history.Created(uint64(z), x.path)
		case x.old.list() == nil:
			t.history.Changed(uint64(z), x.path, nil)
		default:
			t.history.Changed(uint64(z), x.path, t.acls.get(x.old.list()).List)
		}
	}
	t.history.Commit(uint64(z))
}

// View calls f while the tree does not change, for feeds of changes: their positions are zxids. f
// must be quick, and must not keep the Moment.
func (t *Tree) View(f func(feed.Moment)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	f(moment{t})
}

// moment is a tree while its mu is held.
type moment struct{ t *Tree }

func (m moment) History() *feed.History { return &m.t.history }

func (m moment) Read(to *tiers.Change) bool {
	var z state
	e := m.t.znodes.probableEntry(to.Path)
	if e != nil && e.key == to.Path {
		to.Path = e.key // the tree's own
		m.t.unpack(e.key, e.value, &z)
	} else if m.t.lookup(to.Path, &z) == nil {
		return false
	}
	to.Stat, to.Data, to.ACL = z.stat(), z.data, z.acl.Entries
	return true
}

func (m moment) Children(path string) iter.Seq[string] { return m.t.lists[path].all() }
