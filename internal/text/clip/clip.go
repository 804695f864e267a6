// Package clip limits the text that statistics, logs and traces keep of a request. A client chooses
// the length of its paths and names, even in a request that is refused.
package clip

import (
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/traffic"
)

// MaxBytes is the maximum length of kept text.
const MaxBytes = 1 << 10

// Prefix returns up to MaxBytes of s, without splitting a character. The result shares the memory
// of s, so it is only for lookups.
func Prefix(s string) string {
	if len(s) <= MaxBytes {
		return s
	}
	end := MaxBytes
	for end > MaxBytes-utf8.UTFMax && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}

// Text returns a copy of Prefix(s). Even a short s can be part of a long string, such as the first
// line of an HTTP request.
func Text(s string) string { return strings.Clone(Prefix(s)) }

// Request returns a copy of r whose path, identity and tag are limited by Text. It omits r.Multi.
func Request(r *traffic.Request) traffic.Request {
	kept := *r
	kept.Path, kept.Identity, kept.Tag = Text(r.Path), Text(r.Identity), Text(r.Tag)
	kept.Multi = nil
	return kept
}
