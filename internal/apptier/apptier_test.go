package apptier

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
)

func TestWrapperForwardsCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{Type: "entryTier", Wrap: new(Entry).Over})
}
