package identity

import (
	"regexp"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// subjectAttribute matches the first attribute of a subject, and captures its type, its value and
// the following separator. It does not match quoted values.
var subjectAttribute = regexp.MustCompile(`^ *([\w.]+) *= *((?:\\.|[^\\,+"])*?) *([,+]|$)`)

// NormalizeSubject converts a subject as people write it, such as "cn=web, o=Acme", to the form in
// which certificates are matched, "CN=web,O=Acme". Values keep their case. Text that it cannot
// parse is returned unchanged.
func NormalizeSubject(subject string) string {
	var b strings.Builder
	for rest := subject; rest != ""; {
		m := subjectAttribute.FindStringSubmatch(rest)
		if m == nil {
			return subject
		}
		b.WriteString(strings.ToUpper(m[1]) + "=" + m[2] + m[3])
		rest = rest[len(m[0]):]
	}
	return b.String()
}

// Normalize applies [NormalizeSubject] to an x509 identity, and returns others unchanged.
func Normalize(id tiers.Identity) tiers.Identity {
	if id.Scheme == X509 {
		id.ID = NormalizeSubject(id.ID)
	}
	return id
}
