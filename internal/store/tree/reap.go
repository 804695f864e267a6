package tree

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// Reaping is a command that deletes an empty container or implicit parent or an expired TTL znode,
// provided that its creation zxid is still Czxid. It can also delete a leftover ephemeral znode of
// an ended session.
type Reaping struct {
	Path  string
	Czxid tiers.Zxid
}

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

// reapRun is the number of deletions for which Reap blocks readers at a time.
const reapRun = 1024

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
	for i, r := range rs {
		if i%reapRun == reapRun-1 { // lets waiting readers run
			t.mu.Unlock()
			t.mu.Lock()
		}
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
