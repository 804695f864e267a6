// Package pathcheck explains why a string is not a valid znode path.
package pathcheck

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/tiers"
)

// Allowed reports whether a znode's name may contain r.
func Allowed(r rune) bool { return r != '/' && tiers.ValidPath("/_"+string(r)) }

// Fault describes the first reason for which tiers.ValidPath rejects path. It returns "" for a valid
// path. The result contains no character of the path, so it is safe to print.
func Fault(path string) string {
	switch {
	case tiers.ValidPath(path):
		return ""
	case path == "":
		return "the path is empty"
	case path[0] != '/':
		return "the path does not begin with a slash"
	case !utf8.ValidString(path):
		return "the path is not valid UTF-8"
	}
	for i, r := range path {
		if r != '/' && !Allowed(r) {
			return fmt.Sprintf("the path contains the forbidden character %U at byte %d", r, i)
		}
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(path[1:], "/"), "/") {
		switch name {
		case "":
			return "the path contains two consecutive slashes"
		case ".", "..":
			return fmt.Sprintf("the path contains the element %q", name)
		}
	}
	return "the path ends with a slash"
}

// Advice returns the text for an error about a rejected path: its Fault, if it has one, and the
// given example of a path that the operation accepts.
func Advice(path, example string) string {
	if fault := Fault(path); fault != "" {
		return fault + ": want a path like " + example
	}
	return "want a path like " + example
}
