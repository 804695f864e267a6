package config

import (
	"bytes"
	"unicode/utf8"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/recipe/versions"
)

// Diff describes the difference between two values, or returns "" if they are equal. For text, it
// returns a unified diff labeled with fromName and toName. For binary data, or more than 4 MiB in
// total, it returns a summary of the byte range that differs. For more than 524,288 lines
// in total, it returns only their sizes.
func Diff(fromName, toName string, from, to []byte) string {
	if bytes.Equal(from, to) {
		return ""
	}
	if len(from)+len(to) <= versions.MaxDiffBytes && isText(from) && isText(to) {
		return document.Diff(fromName, toName, from, to)
	}
	summary, _ := versions.Summarize( // reads from memory cannot fail
		versions.Input{Name: fromName, Size: len(from), Data: bytes.NewReader(from)},
		versions.Input{Name: toName, Size: len(to), Data: bytes.NewReader(to)})
	return summary
}

func isText(b []byte) bool { return utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 }
