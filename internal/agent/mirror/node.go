package mirror

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/store/ordered"
	"github.com/strata-coord/strata/tiers"
)

// node is one immutable version of a cached znode. An update replaces it with a new node.
type node struct {
	tiers.Change

	acl *access.List // nil means the open ACL
	sum uint64       // the cached result of Change.Sum
}

// nodeSize is the estimated memory overhead of a cached znode, excluding its path and data, in
// bytes.
const nodeSize = 300

// newNode returns the node for c. It shares the ACL with a cached znode if possible, and otherwise
// with the other znodes of its update, whose new ACLs are in added.
func newNode(c *tiers.Change, cached, added *acltable.Table) *node {
	n := &node{Change: *c, sum: c.Sum()}
	if len(c.ACL) == 0 || slices.Equal(c.ACL, tiers.OpenACL) {
		n.ACL = tiers.OpenACL
		return n
	}
	if n.acl = cached.Find(c.ACL); n.acl == nil {
		n.acl = added.Compile(c.ACL)
	}
	n.ACL = n.acl.Entries
	return n
}

// size estimates the memory of n without its ACL, which Copy.acls counts.
func (n *node) size() int64 { return int64(nodeSize + len(n.Path) + len(n.Data)) }

// equal reports whether n and o are the same state of a znode. The checksum covers only the Stat,
// which diverged replicas may share.
func (n *node) equal(o *node) bool {
	return n.sum == o.sum && bytes.Equal(n.Data, o.Data) && slices.Equal(n.ACL, o.ACL)
}

// readableBy reports whether the caller may read n. It returns false if n is nil.
func (n *node) readableBy(caller []tiers.Identity) bool {
	return n != nil && (n.acl == nil || n.acl.Allows(tiers.PermRead, caller))
}

// maxEagerList is the number of children up to which a list merges each change immediately, because
// the map of pending changes would take more memory than the names.
const maxEagerList = 8

// maxRemovedBytes limits the length of the removed names that a list keeps for each of its children.
const maxRemovedBytes = 32

// maxUnmerged is the number of pending changes up to which list.from does not rebuild the list.
const maxUnmerged = 256

// list holds the names of a znode's cached children. It is guarded by Copy.mu; readers that share
// that lock also take list.mu.
type list struct {
	count int

	// mu serializes the readers that merge recently added and removed child names into the sorted
	// list.
	mu      sync.Mutex
	names   []string        // sorted; shared with callers, so it is replaced rather than modified
	pending map[string]bool // names added (true) or removed (false) since names was built
	removed int             // the total length of the names removed since then
}

func (l *list) recordChild(name string, exists bool) {
	if exists {
		l.count++
	} else {
		l.count--
		l.removed += len(name)
	}
	if l.pending == nil {
		l.pending = make(map[string]bool)
	}
	l.pending[name] = exists
	// Merging discards the removed names, even if no client ever lists the znode.
	if l.count <= maxEagerList || len(l.pending) > 2*l.count || l.removed > maxRemovedBytes*l.count {
		l.sorted()
	}
}

func (l *list) sorted() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) > 0 {
		l.rebuild()
	}
	return l.names
}

// from yields the sorted names, starting at first. The caller must hold Copy.mu while it iterates.
func (l *list) from(first string) iter.Seq[string] {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) > maxUnmerged {
		l.rebuild()
	}
	return l.merge(first)
}

// rebuild merges the pending changes into l.names. The caller must hold l.mu.
func (l *list) rebuild() {
	l.names = slices.AppendSeq(make([]string, 0, l.count), l.merge(""))
	l.pending, l.removed = nil, 0
}

// merge applies the pending changes to l.names, starting at first. The caller must hold l.mu, but
// need not hold it while it iterates.
func (l *list) merge(first string) iter.Seq[string] {
	pending := l.pending
	added := make([]string, 0, len(pending))
	for name, exists := range pending {
		if exists && name >= first {
			added = append(added, name)
		}
	}
	slices.Sort(added)
	return ordered.Merge(l.names, added, first, func(name string) bool {
		exists, changed := pending[name]
		return exists || !changed
	})
}

// step is the change to one znode in a cache update. The previous state (old) is nil for a
// creation, and the new state (now) is nil for a deletion.
type step struct{ old, now *node }

func (s *step) path() string {
	if s.now != nil {
		return s.now.Path
	}
	return s.old.Path
}

func (s *step) compare(t *step) int { return strings.Compare(s.path(), t.path()) }

// advances reports whether the given znode changes certainly lead to a later state rather than an
// earlier one. Only znodes that exist in both states are evidence, because a creation or deletion
// alone does not show which state came first.
func advances(steps []step) (on bool) {
	for i := range steps {
		old, now := steps[i].old, steps[i].now
		if old == nil || now == nil || old.Stat == now.Stat {
			continue
		}
		was, is := &old.Stat, &now.Stat
		if cmp.Or(
			cmp.Compare(is.Czxid, was.Czxid), cmp.Compare(is.Mzxid, was.Mzxid),
			cmp.Compare(is.Pzxid, was.Pzxid), cmp.Compare(is.Aversion, was.Aversion),
		) < 0 {
			return false
		}
		on = true
	}
	return on
}
