package e2e

import (
	"os"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/ramdisk"
)

// binary is the path of the strata binary under test. TestMain sets it.
var binary string

func TestMain(m *testing.M) {
	os.Exit(process.WithBinary(func(path string) int {
		binary = path
		ramdisk.Use()
		return m.Run()
	}))
}
