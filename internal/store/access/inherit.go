package access

import (
	"slices"

	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/tiers"
)

const usePerms = aclinherit.UsePerms

// Inherits reports whether the create op gets its ACL from [List.Inherited]. Control-plane znodes
// never do: package control authorizes them against the paths that they affect.
func Inherits(op *tiers.Op) bool {
	return op.Inherit != tiers.InheritNone && slices.Equal(op.ACL, tiers.OpenACL) &&
		!tiers.AtOrBelow(op.Path, tiers.OwnPath)
}

// Inherited returns the ACL of a new child of the znode that a protects; see [tiers.Inheritance].
// The creator must be allowed to create the child. The result must not be modified.
//
// Inherited is part of the replicated state machine, so changing its result requires a new feature
// level.
func (a *List) Inherited(how tiers.Inheritance, creator []tiers.Identity) []tiers.ACL {
	switch {
	case len(a.Entries) == 0:
		return tiers.OpenACL
	case a.world&usePerms == usePerms:
		return a.Entries
	case how != tiers.InheritShared && a.allowsUse(creator):
		return a.Entries
	}
	return aclinherit.Widen(a.Entries, how, creator)
}

// allowsUse reports whether the caller has all of usePerms.
func (a *List) allowsUse(caller []tiers.Identity) bool {
	return a.Allows(tiers.PermRead, caller) && a.Allows(tiers.PermWrite, caller) &&
		a.Allows(tiers.PermCreate, caller) && a.Allows(tiers.PermDelete, caller)
}
