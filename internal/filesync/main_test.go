package filesync_test

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/userenv"
)

func TestMain(m *testing.M) {
	userenv.ClearSettings()
	userenv.ResolveTempDir()
	m.Run()
}
