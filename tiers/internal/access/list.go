// Package access decides what callers may do to a znode, by its access control list (zk-protocol
// 8).
package access

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// List is an access control list, made for checks. It is immutable.
type List struct {
	Entries []tiers.ACL
	world   tiers.Perm // what everyone may do
	nets    []grant    // the ip entries, parsed
	// Of a long list, what the others grant to whom, and those of the scheme sasl to its superuser:
	// so a caller with many credentials costs no more than those.
	named map[tiers.Identity]tiers.Perm
	sasl  tiers.Perm
}

// short is up to how many entries a list is gone through for each check.
const maxLinearScan = 8

// grant is what callers from some addresses may do.
type grant struct {
	perms tiers.Perm
	from  netip.Prefix
}

// New makes the list of these entries, which must not change any more.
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

// Allows tells whether an entry grants one of perms to one of the caller's identities (zk-protocol
// 8.2). An empty list is open, and super passes.
func (a *List) Allows(perms tiers.Perm, caller []tiers.Identity) bool {
	if len(a.Entries) == 0 || a.world&perms != 0 {
		return true
	}
	return a.admitsName(perms, caller) || a.admitsAddress(perms, caller) || tiers.IsSuper(caller)
}

// admitsName is Allows for all entries but those of addresses.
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

// saslSuper is the superuser of one scheme: see tiers.Identity.Admits.
var saslSuper = tiers.Identity{Scheme: "sasl", ID: "super"}

// admitsAddress is Allows for the ip entries, whose ids are parsed already.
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

// Redacted hides the secrets of digest ids from callers who may not administer the znode.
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

// Storable returns the list of a create or setACL as it is stored (zk-protocol 8.3): duplicates
// dropped, then `auth` replaced by the caller's own credentials, whether or not they are there by
// name. ok is false for an invalid list. All members decide alike, so the schemes that a listener
// offers or not, sasl and x509, may always be named here: a listener that has no such clients
// refuses them itself.
func Storable(list []tiers.ACL, caller []tiers.Identity) (stored []tiers.ACL, ok bool) {
	if len(list) == 1 && list[0].Who.Scheme != "auth" {
		return list, validIdentity(list[0].Who)
	}
	seen := make(map[tiers.ACL]struct{}, len(list))
	for _, e := range list {
		if _, dup := seen[e]; dup {
			continue
		}
		seen[e] = struct{}{}
		if e.Who.Scheme != "auth" {
			if !validIdentity(e.Who) {
				return nil, false
			}
			stored = append(stored, e)
			continue
		}
		some := false
		for _, c := range caller {
			switch c.Scheme {
			case "digest", "sasl", "x509":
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

// nameable tells whether an ACL may name who (zk-protocol 8.1).
func validIdentity(who tiers.Identity) bool {
	switch who.Scheme {
	case "world":
		return who.ID == "anyone"
	case "digest":
		return strings.Count(strings.TrimRight(who.ID, ":"), ":") == 1
	case "ip":
		_, ok := tiers.ParseNetwork(who.ID)
		return ok
	case "sasl":
		return kerberosName(who.ID)
	case "x509":
		return distinguishedName(who.ID)
	}
	return false
}
