package clustertest

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/testkit/wrappertest"
)

func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "lossyTier", Wrap: NewMachine(simnet.New(1), "10.0.0.1").InterceptTier,
	})
}
