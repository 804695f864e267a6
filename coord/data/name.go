package data

import (
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

// emptyName is the escaped form of the empty key. No other name has a percent sign without digits.
const emptyName = "%"

// EscapeName turns any string into one element of a path, so that a key such as a URL or an email
// address can name a znode. Different keys have different names, and [UnescapeName] is the inverse.
//
// A slash, a percent sign, and each character that a path must not contain become "%XX" for each of
// their bytes, as do the dots of the keys "." and "..". The empty key becomes "%". Other characters
// are kept. Escaping a key's prefix therefore gives a prefix of its name, unless that prefix is one
// of those three keys or ends inside a character. Escaped characters sort like the percent sign.
func EscapeName(key string) string {
	if key == "" {
		return emptyName
	}
	var name strings.Builder
	dots := key == "." || key == ".."
	for key != "" {
		r, size := utf8.DecodeRuneInString(key) // invalid UTF-8 gives a forbidden character
		if dots || r == '%' || !pathcheck.Allowed(r) {
			for i := range size {
				fmt.Fprintf(&name, "%%%02X", key[i])
			}
		} else {
			name.WriteString(key[:size])
		}
		key = key[size:]
	}
	return name.String()
}

// UnescapeName returns the key that [EscapeName] turns into name. It fails with
// strata.ErrBadArguments if there is none.
func UnescapeName(name string) (string, error) {
	if name == emptyName {
		return "", nil
	}
	key, err := url.PathUnescape(name)
	if err != nil || EscapeName(key) != name {
		return "", fmt.Errorf("unescape the name %.200q: %w: want a result of data.EscapeName",
			name, tiers.ErrBadArguments)
	}
	return key, nil
}
