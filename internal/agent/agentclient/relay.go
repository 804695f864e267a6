package agentclient

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// A relay forwards a client's member connection without reading it. The relay also has feeds and a
// cache of its own, so the client opens a second connection to the relay itself and requests feeds
// there first. The client trusts a relay only for feeds and chunks, and for routes if it knows none
// and no member is reachable; see relayfallback.go.

// relayProbeInterval is the mean interval at which a client that has fallen back to a direct member
// connection checks whether its relays are reachable again.
const relayProbeInterval = time.Minute

var (
	errRoutes = fmt.Errorf("%w: the relay's routes differ from the members'",
		tiers.ErrUnavailable)
	errRelayBack = errors.New("switching back to a relay that is reachable again")
)

// connector selects and dials members, and maintains the connection to a relay.
type connector struct {
	c         *Client // immutable
	hasRelays bool    // Config.Members are relays; guarded by dispatcher.mu
	// next is the connection that replaces the current one, between handOver and connect.
	next atomic.Pointer[dialResult]

	// The following fields are used only by Client.run.
	partitioned []string       // relays that reached no member in the last round
	fallback    *relayFallback // nil until first used
	previous    []string       // the last two addresses that were connected, oldest first
	responses   responses      // to the last round of dials
	siblings    []string       // further addresses for the next round
}

// hasRelay reports whether the handshake response w arrived through a relay to which the client can
// open a second connection for change feeds.
func (cn *connector) hasRelay(w *protocol.Welcome) bool {
	return w.Relayed && cn.c.cfg.DialRelay != nil
}

// relayed reports whether the client uses a relay, or is configured to.
func (cn *connector) relayed() bool {
	cn.c.rpc.mu.Lock()
	defer cn.c.rpc.mu.Unlock()
	return cn.hasRelays || cn.c.rpc.relay != nil || cn.c.rpc.dialingRelay
}

// useRelay opens a second connection to the relay that l passes through, and reads feeds from it.
// When either connection closes, it closes the other. Requests that a relay may answer wait until
// it is connected. ctx must be canceled when l closes.
func (cn *connector) useRelay(ctx context.Context, l *protocol.Link, w *protocol.Welcome) {
	c := cn.c
	d := cn.dialFeeds(ctx, l.Addr)
	if d.err != nil {
		if ctx.Err() == nil {
			c.log.Warn("cannot open change feeds on the relay; using the member instead", "relay",
				l.Addr, "err", d.err)
		}
		c.rpc.setRelay(nil)
		return
	}
	err := errRoutes
	if sameTrees(decodeRoutes(d.welcome.Paths), decodeRoutes(w.Paths)) {
		err = cn.serveRelay(ctx, &d)
	}
	d.link.Fail(err)
	d.link.Wait()
	l.Fail(fmt.Errorf("relay connection: %w", err))
}

// dialFeeds opens the connection for feeds to the relay at addr. If that is one host of a
// configured DNS name, its certificate may be valid only for the name. The relay that the name
// leads to then serves instead, provided that it has a quorum.
func (cn *connector) dialFeeds(ctx context.Context, addr string) dialResult {
	c := cn.c
	d := cn.dial(ctx, addr, c.cfg.DialRelay)
	if d.err == nil || slices.Contains(c.cfg.Members, addr) {
		return d
	}
	for _, seed := range c.cfg.Members {
		if !slices.Contains(c.lookup(ctx, seed, probeLookupTimeout), addr) {
			continue
		}
		if named := cn.dial(ctx, seed, c.cfg.DialRelay); named.err == nil {
			if !named.welcome.Cut {
				return named
			}
			named.link.Fail(errUnused)
		}
	}
	return d
}

// serveRelay uses a relay connection until it closes or ctx is done, and returns the cause.
func (cn *connector) serveRelay(ctx context.Context, d *dialResult) error {
	s := &feedTable{relayLink: d.link, relayRoutes: decodeRoutes(d.welcome.Paths)}
	s.init()
	s.noQuorum.Store(d.welcome.Cut)
	stop := context.AfterFunc(ctx, func() { d.link.Fail(errUnused) })
	defer stop()
	cn.c.rpc.setRelay(s)
	defer cn.c.rpc.detachRelay(s)
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	work.Go(func() { s.syncClock(cn.c, d.link) })
	work.Go(func() { cn.c.presentRenewals(ctx, d.link) })
	err := cn.receiveFromRelay(s)
	d.link.Fail(err)
	return err
}

// receiveFromRelay handles frames from a relay until the connection closes, and returns the cause.
// It accepts responses only to requests that were sent to the relay.
func (cn *connector) receiveFromRelay(s *feedTable) error {
	c := cn.c
	for {
		f, err := s.relayLink.Read()
		if err != nil {
			return err
		}
		switch f.Kind {
		case protocol.KindResponse:
			c.rpc.mu.Lock()
			x := c.rpc.calls[f.Number]
			if x != nil && x.link != s.relayLink {
				c.rpc.mu.Unlock()
				return fmt.Errorf("%w: the relay responded to a request that was sent to a member",
					protocol.ErrFrame)
			}
			delete(c.rpc.calls, f.Number)
			c.rpc.mu.Unlock()
			if x != nil {
				x.done(f.Body, nil)
			}
		case protocol.KindBatch, protocol.KindFeedEnded:
			if err := s.handleFrame(f); err != nil {
				return err
			}
		case protocol.KindTopology: // only members are trusted for addresses
			var w protocol.Topology
			if err := wire.Unmarshal(f.Body, &w); err != nil {
				return err
			}
			s.noQuorum.Store(w.Cut)
		case protocol.KindRoutes: // a relay's routes only describe its feeds
			paths, err := decodeRouteUpdate(f.Body)
			if err != nil {
				return err
			}
			c.liveFeeds.reroute(routeChange{s.relayRoutes, paths})
			s.relayRoutes = paths
		default: // ignore frame kinds from newer releases
		}
	}
}

// recordPath learns from a new connection whether the configured addresses are relays. It returns
// true if they are and this connection goes directly to a member instead.
func (cn *connector) recordPath(l *protocol.Link, w *protocol.Welcome) (fled bool) {
	c := cn.c
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	if slices.Contains(c.cfg.Members, l.Addr) {
		cn.hasRelays = w.Relayed
		return false
	}
	return cn.hasRelays
}

// probeRelays replaces the direct member connection l once a relay leads to a quorum again. ctx
// must end with l.
func (cn *connector) probeRelays(ctx context.Context, l *protocol.Link) {
	c := cn.c
	for retry.Sleep(ctx, relayProbeInterval/2+rand.N(relayProbeInterval)) == nil {
		if c.Alone() {
			continue // quorumSearch includes the relays
		}
		for _, i := range rand.Perm(len(c.cfg.Members)) {
			d := cn.dial(ctx, c.cfg.Members[i], c.cfg.Dial)
			if d.err != nil {
				continue
			}
			if d.welcome.Relayed && !d.welcome.Alone && !d.welcome.NoSessionIDs {
				cn.handOver(l, &d, errRelayBack)
				return
			}
			d.link.Fail(errUnused)
		}
	}
}
