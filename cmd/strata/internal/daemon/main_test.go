package daemon

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/userenv"
)

func TestMain(m *testing.M) {
	userenv.ClearSettings()
	m.Run()
}
