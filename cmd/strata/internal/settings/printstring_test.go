package settings

import (
	"slices"
	"testing"
	"unicode/utf8"

	yamlv3 "go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/text/textfile"
)

func TestOrdinaryTextIsFormattedWithoutQuotes(t *testing.T) {
	for _, text := range []string{"one", "größer", "/a=b,c", "./a", "../a", "10.0.0.1:80", "a.b:80"} {
		if got := formatString(text); got != text {
			t.Errorf("formatString(%q) = %s, want no quotes", text, got)
		}
	}
}

func FuzzFormatString(f *testing.F) {
	for _, text := range []string{
		"", "0640", "1e3", "12:30", ".inf", "~", "null", "No", "2001-01-02", "a:", "a #b", "- a", "? a",
		"<<", " a ", "a\n", "a\r\n\tb", `"\'`, `a\`, `\n`, "\x00\a\x1b\x7f", "\u0085\u00a0\u2028\ufeff",
		"\U0001F600\U000E0001", "\xff", "---",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		src := []byte("key: " + formatString(text) + "\n")
		if !utf8.ValidString(text) {
			if textfile.CheckUTF8(src) == nil {
				t.Errorf("%q is valid UTF-8, so it cannot mean %q", src, text)
			}
			return
		}
		entries, err := document.ParseEntries(src)
		if err != nil || len(entries) != 1 {
			t.Fatalf("%q has %d entries, error %v, want one", src, len(entries), err)
		}
		if got, err := entries[0].Value.Texts(); !slices.Equal(got, []string{text}) {
			t.Errorf("%q is read as %q, %v, want %q", src, got, err, text)
		}
		var other map[string]any
		if err := yamlv3.Unmarshal(src, &other); other["key"] != text {
			t.Errorf("another parser reads %q as %#v, %v, want %q", src, other["key"], err, text)
		}
	})
}
