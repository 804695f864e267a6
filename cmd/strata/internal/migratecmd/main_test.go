package migratecmd

import (
	"flag"
	"os"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/userenv"
)

func TestMain(m *testing.M) {
	userenv.ClearSettings()
	// The parallel tests mostly wait for timeouts, so run more of them than there are CPUs. An
	// explicit -parallel flag is parsed later, and overrides this.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}
