// Package aclid validates the identities in ACL entries, for members and for commands.
//
// [Valid] is part of the replicated state machine, so changing its result requires a new feature
// level.
package aclid

import (
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Valid reports whether id has a known scheme and is well-formed for it, as an ACL entry requires.
func Valid(id tiers.Identity) bool {
	switch id.Scheme {
	case "world":
		return id.ID == "anyone"
	case "digest":
		return strings.Count(strings.TrimRight(id.ID, ":"), ":") == 1
	case "ip":
		_, ok := tiers.ParseNetwork(id.ID)
		return ok
	case "sasl":
		return kerberosName(id.ID)
	case "x509":
		return distinguishedName(id.ID)
	}
	return false
}
