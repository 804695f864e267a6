package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// preflightNameWait is how long an empty member waits for the names in Join before it starts
// without the checks of Preflight. It covers two silent name servers.
const preflightNameWait = 12 * time.Second

// awaitPreflightNames waits for the names in Join, but leaves half of the time until ctx's deadline
// to the rest of the start.
func (g *Greeter) awaitPreflightNames(ctx context.Context) {
	wait := preflightNameWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	_, _ = g.resolveJoin(ctx, wait) // the member keeps retrying, and then reports the failure
}

// resolveJoin returns the addresses that the Join addresses stand for. It fails unless the last
// lookup of every name has succeeded.
func (g *Greeter) resolveJoin(ctx context.Context, timeout time.Duration) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	addrs, errs := make([][]string, len(g.joinAddrs)), make([]error, len(g.joinAddrs))
	var lookups sync.WaitGroup
	for i, addr := range g.joinAddrs {
		lookups.Go(func() { addrs[i], errs[i] = g.port.Resolve(ctx, addr) })
	}
	lookups.Wait()
	if err := cmp.Or(errs...); err != nil {
		return nil, fmt.Errorf("every name in --join must resolve before a cluster is created: %w", err)
	}
	return slices.Concat(addrs...), nil
}
