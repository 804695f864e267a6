// Package identity resolves credentials to ACL identities, for every listener.
//
// A listener verifies a credential and passes it to the function for its kind. It then calls
// [SuperUsers.Resolve], which adds the super user identity where the configuration grants it. A
// credential therefore has the same identity on the ZooKeeper ports, the members' port, a relay and
// the admin listener.
package identity

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/tiers"
)

// The ACL schemes of authenticated identities.
const (
	Digest = "digest"
	SASL   = "sasl"
	X509   = "x509"
)

// Super returns the identity that passes every ACL check.
func Super() tiers.Identity { return tiers.Identity{Scheme: "super"} }

// Address returns the identity of a client that connects from the given IP address.
func Address(ip string) tiers.Identity { return tiers.Identity{Scheme: "ip", ID: ip} }

// Principal returns the identity of a SASL user, which is a DIGEST-MD5 user or a Kerberos principal
// after name mapping.
func Principal(name string) tiers.Identity { return tiers.Identity{Scheme: SASL, ID: name} }

// Subject returns the identity of a certificate subject in RFC 2253 form.
func Subject(name string) tiers.Identity { return tiers.Identity{Scheme: X509, ID: name} }

// Certificate returns the identity of a verified certificate.
func Certificate(c *x509.Certificate) (tiers.Identity, error) {
	name, err := certs.Subject(c.RawSubject)
	return Subject(name), err
}

// IsAuthenticated reports whether id stands for a credential, unlike an address, a tag or the super
// user identity. Only such identities replace the "auth" entry of an ACL.
func IsAuthenticated(id tiers.Identity) bool {
	return id.Scheme == Digest || id.Scheme == SASL || id.Scheme == X509
}

// SuperUsers lists the identities that pass every ACL check.
type SuperUsers []tiers.Identity

// Resolve returns the ACL identities of a caller who has proved id.
func (s SuperUsers) Resolve(id tiers.Identity) []tiers.Identity {
	if id.ID != "" && slices.Contains(s, id) {
		return []tiers.Identity{id, Super()}
	}
	return []tiers.Identity{id}
}

// Check returns an error unless every identity can be a super user on all listeners. A digest
// cannot, because a member may accept a login's hash, which the configuration would disclose.
func (s SuperUsers) Check() error {
	for i, id := range s {
		if id.Scheme == X509 && strings.Contains(id.ID, "=") || id.Scheme == SASL && id.ID != "" {
			continue
		}
		// Identify the entry by its position, because a malformed one may contain a password.
		return fmt.Errorf("entry %d: %w: want x509:SUBJECT, such as x509:CN=admin, or sasl:USER",
			i+1, tiers.ErrBadArguments)
	}
	return nil
}

// AdminUser returns the ACL identities of a user of a member's admin listener. subject is that of
// the user's certificate, and may be empty. A user who may make any change is a super user, because
// that role can replace all data by restoring a backup.
func (s SuperUsers) AdminUser(subject string, mayChange bool) []tiers.Identity {
	var ids []tiers.Identity
	if subject != "" {
		ids = s.Resolve(Subject(subject))
	}
	if mayChange && !tiers.IsSuper(ids) {
		ids = append(ids, Super())
	}
	return ids
}
