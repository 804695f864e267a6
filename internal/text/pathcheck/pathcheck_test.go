package pathcheck

import (
	"strings"
	"testing"
)

func TestFaultNamesReasonForInvalidPath(t *testing.T) {
	for path, want := range map[string]string{
		"":          "is empty",
		"a/b":       "does not begin with a slash",
		"/a/":       "ends with a slash",
		"//":        "consecutive slashes",
		"/a//b":     "consecutive slashes",
		"/a/./b":    `element "."`,
		"/a/..":     `element ".."`,
		"/a/😀":      "U+1F600 at byte 3",
		"/a\x1b[0m": "U+001B at byte 2",
		"/\uFFFD":   "U+FFFD at byte 1",
		"/a/\xff":   "not valid UTF-8",
	} {
		if got := Fault(path); !strings.Contains(got, want) {
			t.Errorf("Fault(%q) = %q, want it to contain %q", path, got, want)
		}
	}
	for _, path := range []string{"/", "/a/b", "/.a/...", "/größe/名前"} {
		if got := Fault(path); got != "" {
			t.Errorf("Fault(%q) = %q, want none", path, got)
		}
	}
}
