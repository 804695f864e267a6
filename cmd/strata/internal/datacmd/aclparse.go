package datacmd

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/auth/aclid"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

// aclSeparator matches a comma between entries. Commas within an x509 subject precede "KEY=".
var aclSeparator = regexp.MustCompile(`,\s*(\w+:)`)

// idForms describes the valid IDs of each scheme.
var idForms = map[string]string{
	"world": "anyone, as in world:anyone:r",
	"ip":    "an address or a network, as in ip:10.0.0.0/8:r",
	"x509":  "a certificate subject with its CN=, as in x509:CN=web:r",
	"sasl":  "a user or a Kerberos principal, as in sasl:bob:r",
}

// explainInvalidACL adds the remedy if members have rejected an ACL that parseACL accepted.
func explainInvalidACL(err error) error {
	return fmt.Errorf("%w: the auth scheme requires --login, a certificate or a token", err)
}

// parseACL parses arguments that each have one or more comma-separated entries. Errors identify an
// entry by position, because a malformed one may contain a password.
func parseACL(args []string) (acl []tiers.ACL, err error) {
	lines := aclSeparator.ReplaceAllString(strings.Join(args, "\n"), "\n$1")
	for text := range strings.SplitSeq(lines, "\n") {
		entry, err := parseACLEntry(text)
		if err != nil {
			return nil, fmt.Errorf("ACL entry %d: %w", len(acl)+1, err)
		}
		acl = append(acl, entry)
	}
	if len(acl) > tiers.MaxACL {
		return nil, fmt.Errorf("the ACL has %d entries: the limit is %d", len(acl), tiers.MaxACL)
	}
	return acl, nil
}

func parseACLEntry(text string) (e tiers.ACL, err error) {
	first, last := strings.Index(text, ":"), strings.LastIndex(text, ":")
	if first == last {
		return e, errors.New("want SCHEME:ID:PERMISSIONS, such as world:anyone:r")
	}
	e.Who = identity.Normalize(tiers.Identity{Scheme: text[:first], ID: text[first+1 : last]})
	for _, letter := range text[last+1:] {
		bit := strings.IndexRune(api.PermLetters, letter)
		if bit < 0 {
			return e, errors.New("invalid permissions: want letters from cdrwa")
		}
		e.Perms |= 1 << bit
	}
	switch e.Who.Scheme {
	case "world", "ip", "x509", "sasl":
		if !aclid.Valid(e.Who) {
			return e, fmt.Errorf("invalid ID for the scheme %s: want %s", e.Who.Scheme,
				idForms[e.Who.Scheme])
		}
	case "auth":
		if e.Who.ID != "" {
			return e, errors.New("the ACL scheme auth stands for the caller and takes no ID: want auth::cdrwa")
		}
	case "digest":
		// Require a valid password hash. Members would accept a plain password or a redacted hash,
		// and the user would be locked out.
		if identity.HashSize(e.Who.ID) == 0 {
			return e, errors.New(`invalid digest: want USER:HASH; see "strata acl set --help"`)
		}
	default:
		return e, errors.New("unknown ACL scheme: want world, auth, digest, x509, sasl or ip")
	}
	return e, nil
}
