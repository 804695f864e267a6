package eventual

import (
	"slices"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// versionedACL is a znode's ACL and the Aversion of its Stat, by which caches detect a change.
type versionedACL struct {
	*access.List
	version int32
}

func (z *znode) versionedACL() versionedACL {
	if z.record == nil {
		return versionedACL{z.list(), z.extra().derivedVersion}
	}
	return versionedACL{z.list(), z.record.Aversion}
}

// deriveACLs updates the ACLs of the implicit parents at and below z, whose previous ACL was old.
// An implicit parent counts as a shared child of its own parent. Otherwise a deletion that raced
// with a create on another member would leave it open. The caller must hold v.mu, and must have
// reported the change of path with recordFeedChange.
func (v *view) deriveACLs(path string, z *znode, old versionedACL) {
	if z.record == nil && path != "/" {
		x, above := z.ensureExtra(), v.znodes[tiers.ParentPath(path)].versionedACL()
		var acl []tiers.ACL
		x.derivedVersion = 0
		if above.List != openList && !v.mounts[path] {
			acl = above.Inherited(tiers.InheritShared, nil)
			x.derivedVersion = nextVersion(above.version)
		}
		v.setACL(z, acl)
	}
	if now := z.versionedACL(); now.version == old.version && slices.Equal(now.Entries, old.Entries) {
		return
	}
	for child, below := range v.implicit[z] {
		v.recordFeedChange(below, child)
		v.deriveACLs(below, child, child.versionedACL())
	}
}

// indexImplicit adds the znode z at path to v.implicit, or removes it. The caller must hold v.mu.
func (v *view) indexImplicit(path string, z *znode, implicit bool) {
	if path == "/" {
		return
	}
	parent := v.znodes[tiers.ParentPath(path)]
	switch children := v.implicit[parent]; {
	case implicit && children == nil:
		v.implicit[parent] = map[*znode]string{z: path}
	case implicit:
		children[z] = path
	default:
		delete(children, z)
		if len(children) == 0 {
			delete(v.implicit, parent)
		}
	}
}
