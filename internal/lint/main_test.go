//go:build integration || long

package lint

import (
	"fmt"
	"os"
	"testing"
)

// TestMain runs the tests in the module's root, to which all their paths are relative.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
}
