package config

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"
)

// Diff describes the difference between two values, or returns "" if they are equal. For text, it
// returns a unified diff labeled with fromName and toName. For binary data, or more than 4 MiB in
// total, it returns a summary of the byte range that differs.
func Diff(fromName, toName string, from, to []byte) string {
	if bytes.Equal(from, to) {
		return ""
	}
	if len(from)+len(to) <= maxDiffBytes && isText(from) && isText(to) {
		return udiff.Unified(fromName, toName, string(from), string(to))
	}
	head := 0
	for head < min(len(from), len(to)) && from[head] == to[head] {
		head++
	}
	a, b := from[head:], to[head:]
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return fmt.Sprintf("%s and %s differ (binary or too large to diff): %d and %d bytes; at offset %d, %d bytes were replaced by %d\n", fromName, toName,
		len(from), len(to), head, len(a), len(b))
}

// maxDiffBytes is the maximum combined size of two values that Diff compares line by line.
const maxDiffBytes = 4 << 20

func isText(b []byte) bool { return utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 }
