package agentclient

import (
	"context"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

// relayFallback is a goroutine that reads feeds from a relay's cache while no member is reachable.
type relayFallback struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine exits
}

var errRelayUninitialized = fmt.Errorf("%w: the relay has not reached a member yet",
	tiers.ErrUnavailable)

// startFallback starts reading cached data from a relay that, like this client, cannot reach any
// member. It does nothing if that is already happening. startFallback and stopFallback run only on
// the goroutine of Client.run.
func (cn *connector) startFallback() {
	if len(cn.partitioned) == 0 || cn.c.cfg.DialRelay == nil {
		return
	}
	if cn.fallback != nil {
		select {
		case <-cn.fallback.done:
		default:
			return
		}
	}
	ctx, leave := context.WithCancel(cn.c.ctx)
	r := &relayFallback{cancel: leave, done: make(chan struct{})}
	relays := slices.Clone(cn.partitioned)
	shuffle(relays)
	cn.fallback = r
	go func() { // joined by stopFallback
		defer close(r.done)
		defer leave()
		for _, addr := range relays {
			cn.runFallback(ctx, addr)
		}
	}()
}

// stopFallback closes the connection that reads from a relay's cache during an outage, if any, and
// waits for its goroutine.
func (cn *connector) stopFallback() {
	if cn.fallback != nil {
		cn.fallback.cancel()
		<-cn.fallback.done
	}
}

// runFallback reads feeds from the relay at addr until the connection closes or ctx is done.
func (cn *connector) runFallback(ctx context.Context, addr string) {
	c := cn.c
	d := cn.dial(ctx, addr, c.cfg.DialRelay)
	if d.err != nil {
		c.log.Debug("cannot read from a relay's cache while no member is reachable",
			"relay", addr, "err", d.err)
		return
	}
	err := cn.acceptRelay(d.welcome)
	if err == nil {
		c.log.Warn("no member can be reached; serving reads from a relay's cache", "relay", addr)
		err = cn.serveRelay(ctx, &d)
	}
	c.log.Debug("stopped using a relay's cache as a fallback for unreachable members",
		"relay", addr, "err", err)
	d.link.Fail(err)
	d.link.Wait()
}

// acceptRelay checks the routes and cluster ID that a relay reports, and fails if they contradict
// what members reported. If the client knows none yet, it uses the relay's.
func (cn *connector) acceptRelay(w *protocol.Welcome) error {
	c := cn.c
	paths, known := decodeRoutes(w.Paths), c.routes.known()
	if len(paths) == 0 {
		return errRelayUninitialized
	}
	if len(known) > 0 && !sameTrees(known, paths) {
		return errRoutes
	}
	if err := c.pin.accept(w.Cluster, nil); err != nil {
		return err
	}
	c.topology.setCluster(w.Cluster)
	if len(known) == 0 {
		c.routes.replace(paths)
	}
	return nil
}
