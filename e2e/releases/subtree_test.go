//go:build foreign && linux

package releases

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestSubtreesOfEarlierBackupsCanBeRestored(t *testing.T) {
	forEachFixture(t, hasAllFeatures, func(t *testing.T, w *workspace) {
		member := w.startMembers("empty", []string{"one"}, []string{freeAddr(t)})[0]
		w.run("restore backup.strata --path / --overwrite --yes")

		want, ephemerals := tree{}, w.want.ephemerals()
		for path, znode := range w.want.Znodes {
			saved := w.level4 || !hasAnyPrefix(path, eventualPrefixes...)
			if saved && !slices.Contains(ephemerals, path) && !strings.HasPrefix(path, "/zookeeper") {
				want[path] = maps.Clone(znode)
				delete(want[path], "stat")
			}
		}
		got := readMember(t, member)
		// The recording shows placeholders for the prefixes of routes. They are not stored znodes,
		// and this cluster lacks those routes.
		for _, prefix := range []string{"/jobs-early", "/jobs-late", "/unsafe-early", "/unsafe-late"} {
			if w.level4 {
				delete(want, prefix)
				delete(got, prefix)
			}
		}
		if err := asError(diffTree(got, want)); err != nil {
			t.Errorf("restored znodes: %v", err)
		}
		const none = "0 created, 0 overwritten, 0 kept"
		if again := w.run("restore backup.strata --path / --yes"); !strings.Contains(again, none) {
			t.Errorf("second restore = %q, want %q", again, none)
		}
	})
}
