// Package aclid validates the identities in ACL entries, for members and for commands.
//
// [Valid] is part of the replicated state machine, so changing its result requires a new feature
// level.
package aclid

import (
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Valid reports whether who may appear in an ACL entry (zk-protocol 8.1).
func Valid(who tiers.Identity) bool {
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
