package kerberos

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxPrincipal is the maximum length of a client's principal in bytes.
const maxPrincipal = 1024

// principal is a client's name, of the form NAME@REALM or NAME/HOST@REALM.
type principal struct {
	components []string
	realm      string
}

// newPrincipal rejects the names that ZooKeeper cannot parse, and those whose text would equal that
// of another principal.
func newPrincipal(components []string, realm string) (principal, error) {
	p := principal{components, realm}
	invalid := func(s string) bool {
		return s == "" || strings.ContainsAny(s, "/@") || !utf8.ValidString(s)
	}
	if len(components) < 1 || len(components) > 2 || slices.ContainsFunc(components, invalid) ||
		invalid(realm) || len(p.String()) > maxPrincipal {
		return principal{}, fmt.Errorf("unsupported principal %.256q: want NAME@REALM or NAME/HOST@REALM, of at most %d bytes", p.String(), maxPrincipal)
	}
	return p, nil
}

func (p principal) String() string { return strings.Join(p.components, "/") + "@" + p.realm }

// nameMapper maps principals to identities as ZooKeeper's SaslServerCallbackHandler does.
type nameMapper struct {
	rules                   []rule
	removeHost, removeRealm bool
}

// identity returns p's ID in the ACL scheme sasl.
func (m *nameMapper) identity(p principal, defaultRealm string) string {
	id, ok := m.shortName(p, defaultRealm)
	if !ok {
		// If no rule matches, use the complete principal. ZooKeeper falls back to the SASL
		// authorization ID, which its clients set to their principal.
		return p.String()
	}
	if len(p.components) == 2 && !m.removeHost {
		id += "/" + p.components[1]
	}
	if !m.removeRealm {
		id += "@" + p.realm
	}
	return id
}

// shortName applies the first matching rule. It returns false if there is none, or if the result
// still contains a host or realm; later rules are not tried then.
func (m *nameMapper) shortName(p principal, defaultRealm string) (string, bool) {
	for i := range m.rules {
		if name, ok := m.rules[i].apply(p, defaultRealm); ok {
			return name, !strings.ContainsAny(name, "/@")
		}
	}
	return "", false
}
