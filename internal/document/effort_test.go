package document

import (
	"strings"
	"testing"
)

func TestEffortIncludesWorkThatAliasesRepeat(t *testing.T) {
	for name, anchor := range map[string]string{
		"long number": "0." + strings.Repeat("1", 1000),
		"long key":    "{" + strings.Repeat("k", 1000) + ": x}",
	} {
		text := "a: &a " + anchor + "\nb: [" + strings.Repeat("*a,", 200) + "]"
		d, err := Parse([]byte(text), YAML)
		if err != nil {
			t.Fatalf("%s: Parse: %v", name, err)
		}
		if _, bytes := d.Effort(); bytes < 5*len(text) {
			t.Errorf("%s: Effort() = %d bytes, want at least %d", name, bytes, 5*len(text))
		}
	}
}
