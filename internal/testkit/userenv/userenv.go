// Package userenv makes tests independent of the environment of the user who runs them. Call its
// functions from TestMain.
package userenv

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// testPrefixes start the names of the variables that configure tests instead of the product.
var testPrefixes = []string{
	"STRATA_BENCH_", "STRATA_BIN", "STRATA_E2E", "STRATA_OPS", "STRATA_TEST_",
	"STRATA_ZOOKEEPER_SOURCE",
}

// ClearSettings removes the product's STRATA_ variables from this process and its future children.
// Otherwise, a command under test would use the servers and credentials that the user has exported,
// as the tutorials do with STRATA_ADMIN and STRATA_MEMBERS.
func ClearSettings() {
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		forTests := slices.ContainsFunc(testPrefixes, func(prefix string) bool {
			return strings.HasPrefix(name, prefix)
		})
		if strings.HasPrefix(name, "STRATA_") && !forTests {
			_ = os.Unsetenv(name) // the name is valid, because it is in the environment
		}
	}
}

// ResolveTempDir makes os.TempDir and testing.T.TempDir return paths without symbolic links. Tests
// need that if they compare a temporary path with one that the product has resolved. On macOS, the
// temporary directory is below the link /var.
func ResolveTempDir() {
	setResolved("TMPDIR", os.TempDir())
	if dir := os.Getenv("GOTMPDIR"); dir != "" { // testing.T.TempDir prefers it
		setResolved("GOTMPDIR", dir)
	}
}

func setResolved(name, dir string) {
	// If the directory is unusable, the tests that need it report that.
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		_ = os.Setenv(name, resolved) // Setenv fails only for invalid names
	}
}
