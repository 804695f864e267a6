package audit

import (
	"net/url"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

// These are the limits in bytes on text that a client chooses. The log handler escapes that text.
const (
	maxName = 256  // an identity or a tag
	maxPath = 4096 // a znode's path, or an HTTP request's URI
	maxText = 2048 // an ACL, or a list of servers
)

const (
	ellipsis = "..."
	redacted = "***"
)

// truncate limits s to n bytes, and marks it if it was longer.
func truncate(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "") + ellipsis
}

// nameOf is like id.Name, but also accepts the unverified text of an ACL entry. A malformed entry
// may hold a password in place of a user name, and an unknown scheme may hold a token.
func nameOf(id tiers.Identity) string {
	switch user, _, hasColon := strings.Cut(id.ID, ":"); {
	case id.ID == "", id.Scheme == "world", id.Scheme == "ip":
		return id.Scheme + ":" + id.ID
	case id.Scheme == identity.SASL:
		id.ID = user
	case id.Scheme == identity.X509, id.Scheme == identity.Digest && hasColon:
	default:
		return id.Scheme + ":" + redacted
	}
	return id.Name()
}

// formatACL returns an ACL in the syntax of "strata acl set", without digests.
func formatACL(acl []tiers.ACL) string {
	var b strings.Builder
	for i := range acl {
		if b.Len() > maxText {
			break
		}
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(truncate(nameOf(acl[i].Who), maxName))
		b.WriteString(":" + api.FormatACL(acl[i : i+1])[0].Perms)
	}
	return truncate(b.String(), maxText)
}

// secretWords are the parts of a query parameter's name that suggest a credential or a value. No
// endpoint has such a parameter, but a client may send one by mistake.
var secretWords = []string{"token", "pass", "secret", "auth", "key", "credential", "value", "data"}

// URI returns the path and query of an HTTP request for a record.
func URI(u *url.URL) string {
	text := truncate(u.EscapedPath(), maxPath)
	separator := "?"
	for parameter := range strings.SplitSeq(truncate(u.RawQuery, maxPath), "&") {
		key, value, _ := strings.Cut(parameter, "=")
		name := strings.ToLower(key)
		value, _ = url.QueryUnescape(value) // empty if it is malformed
		switch id, isDigest := strings.CutPrefix(value, identity.Digest+":"); {
		case parameter == "":
			continue
		case slices.ContainsFunc(secretWords, func(w string) bool { return strings.Contains(name, w) }),
			isDigest && strings.Contains(id, ":"):
			parameter = key + "=" + redacted
		}
		text += separator + parameter
		separator = "&"
	}
	return truncate(text, maxPath)
}

// Path returns a znode's path for a record.
func Path(path string) string { return truncate(path, maxPath) }
