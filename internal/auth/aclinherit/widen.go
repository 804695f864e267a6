package aclinherit

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// UsePerms are the permissions needed to use a znode. Inheritance never adds PermAdmin, which would
// reveal the password hashes in the inherited entries.
const UsePerms = tiers.PermAll &^ tiers.PermAdmin

// Widen returns the ACL of a new child, given the entries of a parent that lets the creator create
// children but does not grant it all of UsePerms; see [tiers.Inheritance].
//
// Widen is part of the replicated state machine, so changing its result requires a new feature
// level.
func Widen(entries []tiers.ACL, how tiers.Inheritance, creator []tiers.Identity) []tiers.ACL {
	if how == tiers.InheritShared {
		return widened(entries, func(tiers.Identity) bool { return true })
	}
	// Grant the missing permissions to the narrowest identity that covers the creator.
	grantee, ok := namedCreator(entries, creator)
	if !ok {
		if own, ok := authenticated(creator); ok && len(entries) < tiers.MaxACL {
			return append(slices.Clip(entries), tiers.ACL{Perms: UsePerms, Who: own})
		}
		grantee = firstCreator(entries, creator)
	}
	return widened(entries, func(who tiers.Identity) bool { return who == grantee })
}

// widened returns the entries, with UsePerms added to the selected ones that grant PermCreate. It
// copies them only if one changes.
func widened(entries []tiers.ACL, selected func(tiers.Identity) bool) []tiers.ACL {
	changes := func(e tiers.ACL) bool {
		return e.Perms&tiers.PermCreate != 0 && e.Perms&UsePerms != UsePerms && selected(e.Who)
	}
	if !slices.ContainsFunc(entries, changes) {
		return entries
	}
	out := slices.Clone(entries)
	for i, e := range out {
		if changes(e) {
			out[i].Perms |= UsePerms
		}
	}
	return out
}

// namedCreator returns an authenticated identity of the caller to which an entry grants PermCreate.
func namedCreator(entries []tiers.ACL, caller []tiers.Identity) (tiers.Identity, bool) {
	var named []tiers.Identity
	for _, e := range entries {
		if e.Perms&tiers.PermCreate != 0 && slices.Contains(caller, e.Who) {
			named = append(named, e.Who)
		}
	}
	return authenticated(named)
}

// firstCreator returns the identity of an entry that grants PermCreate to the caller. It prefers
// any other entry to world:anyone.
func firstCreator(entries []tiers.ACL, caller []tiers.Identity) tiers.Identity {
	for _, e := range entries {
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
