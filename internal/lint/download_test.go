//go:build integration || long

package lint

import (
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// Applications download every file of the module, including test data. Each release adds about a
// megabyte of fixtures, which only a nested go.mod keeps out.
func TestReleaseFixturesAreOutsideTheModule(t *testing.T) {
	root, err := filepath.Abs("go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(readText(t, ".ci/releases")) {
		version, _, _ := strings.Cut(line, " ")
		dir := path.Join("e2e/releases/testdata", version)
		if _, err := os.Stat(dir + "/data.tar.xz"); err != nil {
			t.Errorf("release %s has no fixture: %v", version, err)
		} else if got := strings.TrimSpace(runGo(t, dir, "env", "GOMOD")); got == root {
			t.Errorf("%s belongs to the main module, want a go.mod in its parent", dir)
		}
	}
}
