package migratecmd

import (
	"flag"
	"os"
	"testing"
)

func TestMain(m *testing.M) {
	// The parallel tests mostly wait for timeouts, so run more of them than there are CPUs. An
	// explicit -parallel flag is parsed later, and overrides this.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}
