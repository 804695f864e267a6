package confparse

import (
	"strconv"
	"unicode/utf8"

	"github.com/goccy/go-yaml/token"

	"github.com/strata-coord/strata/internal/lazyre"
)

// plainText matches text without YAML syntax. Unless it is a path or an IPv4 address, it starts
// with a letter, because the versions of YAML have many different notations for numbers.
var plainText = lazyre.New(`^(\pL|\.{0,2}/|(\d+\.){3}\d)[\pL\pN/._:=,@+-]*$`)

// FormatYAMLString returns a scalar on one line that YAML parsers read as the string text.
//
// YAML cannot represent invalid UTF-8. Such text is returned unescaped, so that [CheckUTF8] rejects
// it, whereas an escape would be read as another character.
func FormatYAMLString(text string) string {
	switch {
	case !utf8.ValidString(text):
		return `"` + text + `"`
	case plainText().MatchString(text) && !token.IsNeedQuoted(text):
		return text
	}
	return strconv.Quote(text) // YAML has all of Go's escapes
}
