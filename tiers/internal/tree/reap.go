package tree

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

// Reaping is a command that deletes an empty container or implicit parent or an expired TTL znode,
// provided that its creation zxid is still Czxid. It can also delete a leftover ephemeral znode of
// an ended session.
type Reaping struct {
	Path  string
	Czxid tiers.Zxid
}

// reapIndex holds the paths of znodes that are deleted automatically, in no particular order, so
// that a scan need not walk the whole tree. It is derived from the znodes.
type reapIndex struct {
	paths []string
	at    map[string]int // index of each path in paths
}

func (m *reapIndex) add(path string) {
	if m.at == nil {
		m.at = make(map[string]int)
	}
	m.at[path] = len(m.paths)
	m.paths = append(m.paths, path)
}

func (m *reapIndex) remove(path string) {
	i, last := m.at[path], len(m.paths)-1
	m.paths[i] = m.paths[last]
	m.at[m.paths[i]] = i
	m.paths[last] = ""
	m.paths = m.paths[:last]
	delete(m.at, path)
}

func (k kind) reapable() bool { return k == container || k == expiring }

// Lifetime describes the last change to the data of a TTL znode, and the TTL that counts from it.
type Lifetime struct {
	Mzxid tiers.Zxid
	Mtime int64
	TTL   time.Duration
}

// ExpiredAt reports whether Mtime is more than the TTL before the given Unix milliseconds.
func (l Lifetime) ExpiredAt(at int64) bool { return at-l.Mtime > l.TTL.Milliseconds() }

// byMtime returns the rule that expires TTL znodes by their mtime at the given time.
func byMtime(at int64) func(Lifetime) bool {
	return func(l Lifetime) bool { return l.ExpiredAt(at) }
}

// due reports whether the znode should be deleted automatically. It must have no children, and be
// an implicit parent, a container that once had children, or an expired TTL znode. The caller must
// hold Tree.mu at least for reading.
func (z *state) due(expired func(Lifetime) bool) bool {
	switch {
	case z.kids.len() > 0:
		return false
	case z.kind == container:
		return z.creates != 0
	case z.kind == expiring:
		return expired(Lifetime{z.mzxid, z.mtime, z.ttl})
	}
	return z.implicit
}

// holdsGrant reports whether the znode z at path is a directory that must be kept for its ACL; see
// [access.HoldsGrant]. A TTL znode that never had children is a value, and always expires. The
// caller must hold Tree.mu at least for reading.
func (c *content) holdsGrant(path string, z *state) bool {
	return z.creates != 0 &&
		access.HoldsGrant(z.aversion, z.acl.List, c.znode(tiers.ParentPath(path)).acl.List)
}

// OmitGrants removes the directories that hold a grant from due. The leader must not propose their
// deletion, because Reap keeps them only from Level5.
func (t *Tree) OmitGrants(due []Reaping) []Reaping {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.DeleteFunc(due, func(r Reaping) bool {
		z := t.znode(r.Path)
		return z != nil && t.holdsGrant(r.Path, z)
	})
}

// reapScan is the number of znodes that one call to Due examines, which blocks writes for only a
// fraction of a millisecond.
const reapScan = 4096

// Due returns some of the empty containers and expired TTL znodes; see also [Tree.OmitGrants]. The
// callback must not lock the tree. It is a paginated scan: start with cursor 0, and pass each
// returned cursor until that is 0. Concurrent changes may hide a znode until the next scan.
func (t *Tree) Due(expired func(Lifetime) bool, from int) (due []Reaping, next int) {
	return t.scanDue(&t.reapable, expired, from)
}

func (t *Tree) scanDue(
	index *reapIndex, expired func(Lifetime) bool, from int,
) (due []Reaping, next int) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := index.paths
	from = min(from, len(all))
	next = min(from+reapScan, len(all))
	for _, path := range all[from:next] {
		if z := t.znode(path); z.due(expired) {
			due = append(due, Reaping{path, z.czxid})
		}
	}
	if next == len(all) {
		next = 0
	}
	return due, next
}

// Reap deletes the given containers, TTL znodes and implicit parents, each in its own commit, and
// any leftover ephemeral znodes in one further commit. It checks each znode again, and skips those
// that are no longer due. A TTL znode is still due if its data has not changed after the zxid asOf.
// Below feature level 4, or if asOf is 0, its mtime is compared with the tree's time instead.
func (t *Tree) Reap(at int64, asOf tiers.Zxid, rs []Reaping) {
	t.mu.Lock()
	defer t.mu.Unlock()
	expired := byMtime(t.clock(at))
	if t.level >= Level4 && asOf != 0 {
		expired = func(l Lifetime) bool { return l.Mzxid <= asOf }
	}
	var left []string
	for _, r := range rs {
		if t.leftover(r.Path) {
			left = append(left, r.Path)
			continue
		}
		z := t.znode(r.Path)
		if z == nil || z.czxid != r.Czxid || !z.due(expired) {
			continue
		}
		if t.level >= Level5 && t.holdsGrant(r.Path, z) { // the grant followed the scan
			continue
		}
		t.changes.deleteZnode(r.Path, z, t.zxid+1)
		t.commit(t.zxid+1, Origin{}, nil)
	}
	slices.Sort(left)
	if left = slices.Compact(left); len(left) > 0 {
		t.changes.deleteEphemerals(left, t.zxid+1)
		t.losses.recordRemoved(&t.changes)
		t.commit(t.zxid+1, Origin{}, nil)
	}
}
