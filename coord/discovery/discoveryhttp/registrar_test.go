package discoveryhttp

import (
	"context"
	"strconv"
	"testing"
)

func TestCanceledRequestsDoNotCountTowardRegistrationLimit(t *testing.T) {
	t.Parallel()
	g := newRegistrar(nil, "/services", Storage{})
	defer g.close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for n := range 64 {
		at := instanceKey{"api", strconv.Itoa(n)}
		if x, err := g.acquire(ctx, at); err == nil {
			g.release(at, x)
		}
	}
	if len(g.all) != 0 {
		t.Errorf("the registrar has %d entries, want 0", len(g.all))
	}
}
