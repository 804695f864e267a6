// Package access evaluates and validates ZooKeeper access control lists.
package access

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/auth/aclid"
	"github.com/strata-coord/strata/tiers"
)

// List is an immutable access control list that is preprocessed for fast permission checks.
type List struct {
	Entries []tiers.ACL
	world   tiers.Perm // permissions granted to everyone
	nets    []grant    // the parsed entries of the ip scheme
	// For a long list, named indexes the permissions of all non-ip entries by identity, and sasl
	// holds the permissions of the SASL superuser. A check then costs one lookup per identity of
	// the caller, regardless of the list's length.
	named map[tiers.Identity]tiers.Perm
	sasl  tiers.Perm
}

// maxLinearScan is the longest list that is scanned for each check instead of being indexed.
const maxLinearScan = 8

// grant holds the permissions granted to callers from one IP network.
type grant struct {
	perms tiers.Perm
	from  netip.Prefix
}

// New returns a List for entries, which must not be modified afterwards.
func New(entries []tiers.ACL) *List {
	a := &List{Entries: entries}
	if len(entries) > maxLinearScan {
		a.named = make(map[tiers.Identity]tiers.Perm, len(entries))
	}
	for _, e := range entries {
		switch e.Who.Scheme {
		case "world":
			a.world |= e.Perms
		case "ip":
			if p, ok := tiers.ParseNetwork(e.Who.ID); ok {
				a.nets = append(a.nets, grant{e.Perms, p})
			}
			continue
		case "sasl":
			a.sasl |= e.Perms
		}
		if a.named != nil {
			a.named[e.Who] |= e.Perms
		}
	}
	return a
}

// Allows reports whether the list grants any of perms to any of the caller's identities.
// An empty list allows everything, and the superuser is always allowed.
func (a *List) Allows(perms tiers.Perm, caller []tiers.Identity) bool {
	if len(a.Entries) == 0 || a.world&perms != 0 {
		return true
	}
	return a.admitsName(perms, caller) || a.admitsAddress(perms, caller) || tiers.IsSuper(caller)
}

// Covers reports whether the list is certain to grant perm to every caller to which other grants
// it. To take linear time, it matches an entry of the ip scheme only at the same position, as in an
// inherited list.
func (a *List) Covers(other []tiers.ACL, perm tiers.Perm) bool {
	if a.Allows(perm, nil) {
		return true
	}
	for i, e := range other {
		same := i < len(a.Entries) && a.Entries[i].Who == e.Who && a.Entries[i].Perms&perm != 0
		if e.Perms&perm != 0 && !same && !a.admitsName(perm, []tiers.Identity{e.Who}) {
			return false
		}
	}
	return len(other) > 0
}

// admitsName implements Allows for all entries except those of the ip scheme.
func (a *List) admitsName(perms tiers.Perm, caller []tiers.Identity) bool {
	if a.named == nil {
		return slices.ContainsFunc(a.Entries, func(e tiers.ACL) bool {
			return e.Perms&perms != 0 && e.Who.Scheme != "ip" && e.Who.Admits(caller)
		})
	}
	return slices.ContainsFunc(caller, func(c tiers.Identity) bool {
		return a.named[c]&perms != 0 || c == saslSuper && a.sasl&perms != 0
	})
}

// saslSuper is the SASL superuser, an identity that matches every ACL entry of the sasl scheme.
var saslSuper = tiers.Identity{Scheme: "sasl", ID: "super"}

// admitsAddress implements Allows for the entries of the ip scheme.
func (a *List) admitsAddress(perms tiers.Perm, caller []tiers.Identity) bool {
	if len(a.nets) == 0 {
		return false
	}
	for _, c := range caller {
		if c.Scheme != "ip" {
			continue
		}
		addr := tiers.ParseAddress(c.ID)
		for _, g := range a.nets {
			if g.perms&perms != 0 && g.from.Contains(addr) {
				return true
			}
		}
	}
	return false
}

// Redacted returns the list's entries. Unless the caller has admin permission, the password hashes
// of digest entries are masked.
func (a *List) Redacted(caller []tiers.Identity) []tiers.ACL {
	if a.Allows(tiers.PermAdmin, caller) {
		return a.Entries
	}
	out := slices.Clone(a.Entries)
	for i, e := range out {
		if user, _, found := strings.Cut(e.Who.ID, ":"); e.Who.Scheme == "digest" && found {
			out[i].Who.ID = user + ":x"
		}
	}
	return out
}

// Storable returns the ACL to store for a create or setACL op. It removes
// duplicates and then replaces each `auth` entry with the caller's authenticated identities, even
// if they are already listed. ok is false if the list is invalid.
//
// All members must reach the same result, so the optional schemes sasl and x509 are always accepted
// here. A listener that does not offer them rejects them itself.
func Storable(list []tiers.ACL, caller []tiers.Identity) (stored []tiers.ACL, ok bool) {
	if len(list) == 1 && list[0].Who.Scheme != "auth" {
		return list, aclid.Valid(list[0].Who)
	}
	seen := make(map[tiers.ACL]struct{}, len(list))
	for _, e := range list {
		if _, dup := seen[e]; dup {
			continue
		}
		seen[e] = struct{}{}
		if e.Who.Scheme != "auth" {
			if !aclid.Valid(e.Who) {
				return nil, false
			}
			stored = append(stored, e)
			continue
		}
		some := false
		for _, c := range caller {
			if isLogin(c) {
				stored = append(stored, tiers.ACL{Perms: e.Perms, Who: c})
				some = true
			}
		}
		if !some {
			return nil, false
		}
	}
	return stored, len(stored) > 0
}
