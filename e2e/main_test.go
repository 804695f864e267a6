package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/ramdisk"
)

// binary is the strata under test, built once. Owned by TestMain; read-only afterwards.
var binary string

func TestMain(m *testing.M) { os.Exit(withBinary(m)) }

// inheritedBinary is the environment variable through which a test that re-executes itself passes
// on the binary.
const inheritedBinary = "E2E_INHERITED_BINARY"

func withBinary(m *testing.M) int {
	if binary = os.Getenv(inheritedBinary); binary != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "strata-e2e")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	binary = filepath.Join(dir, "strata")
	build := exec.Command("go", "build", "-o", binary, "../cmd/strata")
	build.Stdout, build.Stderr = os.Stderr, os.Stderr
	if err := build.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "e2e: build the binary:", err)
		return 1
	}
	ramdisk.Use()
	return m.Run()
}
