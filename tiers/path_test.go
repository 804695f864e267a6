package tiers_test

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestValidPath(t *testing.T) {
	for p, want := range map[string]bool{
		"/": true, "/a": true, "/a/b": true, "/...": true, "/.b": true, "/a/..b": true,
		"/a b": true, "/\u00a0": true, "/\uffef": true, "/ä/ö": true,
		"": false, "a": false, "/a/": false, "//": false, "/a//b": false, "/.": false, "/..": false,
		"/a/.": false, "/a/..": false,
		"/./a": false, "/../a": false, "/a/./b": false, "/a/../b": false, "/\x00": false,
		"/\x1f": false, "/\x7f": false, "/\u0085": false, "/\u009f": false,
		"/\ue000": false, "/\uf8ff": false, "/\uf900": true, "/\ufff0": false, "/\U0001F600": false,
		"/\xff": false, "/a\xc3": false,
	} {
		if tiers.ValidPath(p) != want {
			t.Errorf("ValidPath(%q) = %v, want %v", p, !want, want)
		}
	}
}

func TestSplitPathAndAtOrBelow(t *testing.T) {
	for path, want := range map[string][2]string{"/": {"/", ""}, "/a": {"/", "a"},
		"/a/b": {"/a", "b"}, "/a/b/c": {"/a/b", "c"}} {
		if parent, name := tiers.SplitPath(path); parent != want[0] || name != want[1] ||
			tiers.ParentPath(path) != parent {
			t.Errorf("SplitPath(%s) = %q, %q; want %q", path, parent, name, want)
		}
	}
	for _, x := range []struct {
		path, top string
		want      bool
	}{{"/a", "/", true}, {"/", "/", true}, {"/a", "/a", true}, {"/a/b", "/a", true},
		{"/ab", "/a", false}, {"/", "/a", false}, {"/b", "/a", false}} {
		if got := tiers.AtOrBelow(x.path, x.top); got != x.want {
			t.Errorf("AtOrBelow(%s, %s) = %v, want %v", x.path, x.top, got, x.want)
		}
	}
}
