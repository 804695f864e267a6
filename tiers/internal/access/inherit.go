package access

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// usePerms are the permissions needed to use a znode. Inheritance never adds PermAdmin, which would
// reveal the password hashes in the inherited entries.
const usePerms = tiers.PermAll &^ tiers.PermAdmin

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
	case how == tiers.InheritShared:
		return a.widened(func(tiers.Identity) bool { return true })
	case a.allowsUse(creator):
		return a.Entries
	}
	// Grant the missing permissions to the narrowest identity that covers the creator.
	grantee, ok := a.namedCreator(creator)
	if !ok {
		if own, ok := authenticated(creator); ok && len(a.Entries) < tiers.MaxACL {
			return append(slices.Clip(a.Entries), tiers.ACL{Perms: usePerms, Who: own})
		}
		grantee = a.firstCreator(creator)
	}
	return a.widened(func(who tiers.Identity) bool { return who == grantee })
}

// allowsUse reports whether the caller has all of usePerms.
func (a *List) allowsUse(caller []tiers.Identity) bool {
	return a.Allows(tiers.PermRead, caller) && a.Allows(tiers.PermWrite, caller) &&
		a.Allows(tiers.PermCreate, caller) && a.Allows(tiers.PermDelete, caller)
}

// widened returns the entries, with usePerms added to the selected ones that grant PermCreate.
func (a *List) widened(selected func(tiers.Identity) bool) []tiers.ACL {
	out := slices.Clone(a.Entries)
	for i, e := range out {
		if e.Perms&tiers.PermCreate != 0 && selected(e.Who) {
			out[i].Perms |= usePerms
		}
	}
	return out
}

// namedCreator returns an authenticated identity of the caller to which an entry grants PermCreate.
func (a *List) namedCreator(caller []tiers.Identity) (tiers.Identity, bool) {
	var named []tiers.Identity
	for _, e := range a.Entries {
		if e.Perms&tiers.PermCreate != 0 && slices.Contains(caller, e.Who) {
			named = append(named, e.Who)
		}
	}
	return authenticated(named)
}

// firstCreator returns the identity of an entry that grants PermCreate to the caller. It prefers
// any other entry to world:anyone.
func (a *List) firstCreator(caller []tiers.Identity) tiers.Identity {
	for _, e := range a.Entries {
		if e.Perms&tiers.PermCreate != 0 && e.Who != tiers.Anyone && e.Who.Admits(caller) {
			return e.Who
		}
	}
	return tiers.Anyone
}

// authenticated returns the most specific authenticated identity in ids. A certificate comes last,
// because all clients of an agent share the agent's.
func authenticated(ids []tiers.Identity) (tiers.Identity, bool) {
	for _, scheme := range [...]string{"digest", "sasl", "x509"} {
		for _, id := range ids {
			if id.Scheme == scheme {
				return id, true
			}
		}
	}
	return tiers.Identity{}, false
}
