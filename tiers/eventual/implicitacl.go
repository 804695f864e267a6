package eventual

import (
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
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
		x.acl, x.derivedVersion = nil, 0
		if above.List != openList && !v.mounts[path] {
			x.acl = access.New(above.Inherited(tiers.InheritShared, nil))
			x.derivedVersion = nextVersion(above.version)
		}
	}
	if now := z.versionedACL(); now.version == old.version && slices.Equal(now.Entries, old.Entries) {
		return
	}
	for name := range z.extra().kids {
		below := strings.TrimSuffix(path, "/") + "/" + name
		if child := v.znodes[below]; child.record == nil {
			v.recordFeedChange(below, child)
			v.deriveACLs(below, child, child.versionedACL())
		}
	}
}
