package digestmd5

import (
	"errors"
	"fmt"
	"strings"
)

// maxResponse is the maximum size in bytes of a client's response, as specified in RFC 2831.
const maxResponse = 4096

var errSyntax = errors.New("the client's SASL DIGEST-MD5 response is malformed")

// directives parses a list of the form name=value, name="value". Names are case-insensitive, and
// are returned in lower case. A duplicate name is an error, because none of the supported
// directives may be repeated.
func directives(b []byte) (map[string]string, error) {
	if len(b) > maxResponse {
		return nil, fmt.Errorf("%w: response is too long (%d bytes)", errSyntax, len(b))
	}
	d := make(map[string]string)
	for s := string(b); ; {
		s = strings.TrimLeft(s, " \t\r\n,") // skip empty list elements
		if s == "" {
			return d, nil
		}
		name, rest, ok := strings.Cut(s, "=")
		name = strings.ToLower(strings.TrimRight(name, " \t\r\n"))
		if !ok || !token(name) {
			return nil, errSyntax
		}
		if _, twice := d[name]; twice {
			return nil, fmt.Errorf("%w: duplicate directive %s", errSyntax, name)
		}
		if d[name], s, ok = value(strings.TrimLeft(rest, " \t\r\n")); !ok {
			return nil, errSyntax
		}
		if s = strings.TrimLeft(s, " \t\r\n"); s != "" && s[0] != ',' {
			return nil, errSyntax
		}
	}
}

// value parses a token or a quoted string at the start of s, and returns it with the remaining
// input.
func value(s string) (v, rest string, ok bool) {
	if !strings.HasPrefix(s, `"`) {
		n := strings.IndexAny(s, ", \t\r\n")
		if n < 0 {
			n = len(s)
		}
		return s[:n], s[n:], token(s[:n])
	}
	var b strings.Builder
	for i := 1; i < len(s); i++ {
		switch c := s[i]; {
		case c == '"':
			return b.String(), s[i+1:], true
		case c == '\\' && i+1 < len(s):
			i++
			b.WriteByte(s[i])
		default:
			b.WriteByte(c)
		}
	}
	return "", "", false // unterminated quoted string
}

// token reports whether s is a token of RFC 2616.
func token(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] >= 0x7f || strings.IndexByte(`()<>@,;:\"/[]?={}`, s[i]) >= 0 {
			return false
		}
	}
	return s != ""
}

// quote returns s as a quoted string.
func quote(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}
