package data_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// Names are stored, so the escaping must never change.
var escapedNames = map[string]string{
	"":                 "%",
	".":                "%2E",
	"..":               "%2E%2E",
	"...":              "...",
	"%":                "%25",
	"a b+c@example":    "a b+c@example",
	"https://x/?q=%20": "https:%2F%2Fx%2F?q=%2520",
	"größe":            "größe",
	"😀":                "%F0%9F%98%80",
	"\x00\n\x7f\u0085": "%00%0A%7F%C2%85",
	"\xff\uFFFD":       "%FF%EF%BF%BD",
}

func TestEscapeNameIsStable(t *testing.T) {
	for key, want := range escapedNames {
		if got := data.EscapeName(key); got != want {
			t.Errorf("EscapeName(%q) = %q, want %q", key, got, want)
		}
	}
}

func TestUnescapeNameRejectsOtherNames(t *testing.T) {
	for _, name := range []string{"", "a%", "%2", "%zz", "%2f", "%41", "a/b", ".", "😀"} {
		if key, err := data.UnescapeName(name); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("UnescapeName(%q) = %q, %v, want ErrBadArguments", name, key, err)
		}
	}
}

func FuzzEscapeName(f *testing.F) {
	for key := range escapedNames {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		name := data.EscapeName(key)
		if !tiers.ValidPath("/dir/"+name) || strings.Contains(name, "/") {
			t.Errorf("EscapeName(%q) = %q, want one valid path element", key, name)
		}
		if got, err := data.UnescapeName(name); got != key || err != nil {
			t.Errorf("UnescapeName(%q) = %q, %v, want %q", name, got, err, key)
		}
	})
}

func TestInvalidPathErrorNamesFault(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		_, err := data.Put(t.Context(), tr, "/users/😀", nil)
		if !errors.Is(err, tiers.ErrBadArguments) || !strings.Contains(err.Error(), "U+1F600") {
			t.Errorf("Put = %v, want ErrBadArguments that names the character", err)
		}
	})
}
