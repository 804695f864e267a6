package main

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/ramdisk"
	"github.com/strata-coord/strata/internal/testkit/userenv"
)

func TestMain(m *testing.M) {
	// "strata lock" starts its own executable as a watchdog. If that process ran the tests, they
	// would start another one, without end. The arguments of a test run begin with a flag.
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		main()
		return
	}

	userenv.ClearSettings()
	ramdisk.Use()
	userenv.ResolveTempDir() // after ramdisk.Use, which does nothing once TMPDIR is set
	// The parallel tests mostly wait for timeouts, so run more of them than there are CPUs. An
	// explicit -parallel flag is parsed later, and overrides this.
	if err := flag.Set("test.parallel", "10"); err != nil {
		panic(err)
	}
	m.Run()
}
