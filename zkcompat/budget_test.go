//go:build !race

package zkcompat_test

import (
	"net"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
)

// The counts include the allocations of the in-memory tier.
func TestPipelinedRequestsStayWithinAllocationBudget(t *testing.T) {
	for _, test := range []struct {
		request jute.NodeOp
		budget  float64
	}{
		{get("/", false), 15},
		{jute.NodeOp{Op: jute.OpSetData, Path: "/", Data: make([]byte, 100), Version: -1}, 22},
	} {
		l := newPipeListener()
		round := pipeline(t, l, func() (net.Conn, error) { return l.dial(), nil }, nil, &test.request)
		if got := testing.AllocsPerRun(200, round) / pipelineDepth; got > test.budget {
			t.Errorf("%v: %.1f allocations per request, budget is %v", test.request.Op, got, test.budget)
		}
	}
}
