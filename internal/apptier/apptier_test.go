package apptier

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/internal/turns"
)

func TestWrapperForwardsCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{Type: "entryTier", Wrap: (&Entry{Turns: turns.NewNode()}).Over})
}
