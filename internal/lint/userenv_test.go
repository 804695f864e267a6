//go:build integration || long

package lint

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestCommandTestsClearUserSettings covers the packages that can run a command in the test process,
// where it would default to the servers in the user's environment.
func TestCommandTestsClearUserSettings(t *testing.T) {
	const cli = "cmd/strata/internal/cli"
	files, err := sources(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	hasCommands := map[string]bool{cli: true}
	clears := make(map[string]bool) // has an entry for each directory with tests
	for _, f := range files {
		if slices.Contains(f.imports, module+"/"+cli) {
			hasCommands[f.dir] = true
		}
		if f.test && !clears[f.dir] {
			clears[f.dir] = strings.Contains(readText(t, f.name), "userenv.ClearSettings()")
		}
	}
	for dir := range hasCommands {
		if cleared, hasTests := clears[dir]; hasTests && !cleared {
			t.Errorf("the tests of %s need a TestMain that calls userenv.ClearSettings", dir)
		}
	}
}
