//go:build integration || long

package lint

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "regenerate the dependency lists of coord and agent")

const dependenciesHeader = `# The third-party packages that importing this package links on Linux, with their modules.
# Regenerate in the repository's root: go test -tags integration ./internal/lint -run TestDependencyLists -update
`

// TestDependencyLists makes a change in the cost of importing Strata visible in review. The lists
// omit the standard library, which needs no download and varies with the Go release.
func TestDependencyLists(t *testing.T) {
	t.Setenv("GOOS", "linux")
	t.Setenv("GOARCH", "amd64")
	t.Setenv("CGO_ENABLED", "0")
	const format = `{{if and .Module (not .Module.Main)}}{{.ImportPath}} {{.Module.Path}}{{end}}`
	for _, dir := range []string{"coord", "agent"} {
		linked := slices.Sorted(strings.Lines(runGo(t, dir, "list", "-deps", "-f", format)))
		file := filepath.Join(dir, "dependencies.txt")
		if *update {
			text := dependenciesHeader + strings.Join(linked, "")
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		listed := slices.Collect(strings.Lines(strings.TrimPrefix(string(text), dependenciesHeader)))
		report := func(change string, lines, others []string) {
			for _, line := range lines {
				if !slices.Contains(others, line) {
					t.Errorf("%s: %s dependency %q; if that is intended, run this test with -update",
						file, change, strings.TrimSpace(line))
				}
			}
		}
		report("new", linked, listed)
		report("removed", listed, linked)
	}
}

// The image has no zone files, so a validation rule that names a time zone would reject all values.
func TestBinaryLinksTimeZones(t *testing.T) {
	linked := strings.Fields(runGo(t, "cmd/strata", "list", "-deps"))
	if !slices.Contains(linked, "time/tzdata") {
		t.Error("cmd/strata does not import time/tzdata")
	}
}
