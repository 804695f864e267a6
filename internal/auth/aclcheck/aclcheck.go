// Package aclcheck classifies ACLs for code that must not reveal a protected znode's data. It does
// not authorize requests; the tiers do.
package aclcheck

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// IsWorldReadable reports whether acl lets every client read. An empty ACL restricts nothing, so a
// caller for which it means "unknown" must test for that first.
func IsWorldReadable(acl []tiers.ACL) bool {
	return len(acl) == 0 || slices.ContainsFunc(acl, func(e tiers.ACL) bool {
		return e.Who == tiers.Anyone && e.Perms&tiers.PermRead != 0
	})
}
