package coord

import (
	"runtime/debug"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/ramdisk"
)

func TestMain(m *testing.M) {
	ramdisk.Use()
	debug.SetGCPercent(400) // simulations allocate much, and retain little
	m.Run()
}
