//go:build foreign && linux

package releases

import (
	"strings"
	"testing"
)

// Release 0.1.0 did not store its routes, so the flags of its members are their only record.
func TestRouteFlagAddsNoDefaultsToClusterWithoutStoredRoutes(t *testing.T) {
	storesNoRoutes := func(f *fixture) bool { return f.treeOnly }
	forEachFixture(t, storesNoRoutes, func(t *testing.T, w *workspace) {
		w.startMembers(w.cluster, w.want.Members, w.newBinds(), "--route", "/services=eventual")
		if got := w.run("routes"); !strings.Contains(got, "/services") || strings.Contains(got, "/config") {
			t.Errorf("routes = %q, want only / and /services", got)
		}
	})
}
