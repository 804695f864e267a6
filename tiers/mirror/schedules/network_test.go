package schedules

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote"
)

// wires connect places to what feeds them as agents are connected, over a simulated network.
type wires struct {
	w       *world
	net     *simnet.Net
	servers []*remote.Server
	hosts   map[tiers.Feeder]string // who serves others, by address without a port
}

func newWires(w *world, seed uint64) *wires {
	x := &wires{w: w, net: simnet.New(seed), hosts: make(map[tiers.Feeder]string)}
	d := w.some(0, 2*time.Millisecond, 50*time.Millisecond)
	x.net.SetDelay(d, d)
	return x
}

// contracts are all that is asked of a tree besides feeds.
type contracts struct{ tiers.Tier }

func (contracts) Contract(string) tiers.Contract { return tiers.Contract{Tier: "readonly"} }

// serve has f feed whoever connects to it.
func (x *wires) serve(f tiers.Feeder) {
	host := fmt.Sprint("10.0.0.", len(x.servers)+1)
	l, err := x.net.Host(host).Listen(host + ":1")
	if err != nil {
		x.w.complain("%v", err)
		return
	}
	x.hosts[f] = host
	x.servers = append(x.servers, remote.Serve(l, remote.Host{
		Member: host, FeedsOnly: true, Feeder: f, Tier: contracts{},
		Routes: func() []string { return []string{"/"} }, Ready: func() error { return nil },
		Who: func(net.Conn) (remote.Agent, error) { return remote.Agent{Trusted: true}, nil },
	}))
}

// connect has l lead over the network from now on.
func (x *wires) connect(l *line, place int) {
	l.wires, l.host = x, fmt.Sprint("10.0.1.", place+1)
	c, err := remote.Open(remote.Config{
		Members: []string{"parent"}, Logger: x.w.log,
		Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			parent, err := l.await(ctx)
			if err != nil {
				return nil, err
			}
			return x.net.Host(l.host).Dial(ctx, x.hosts[parent]+":1")
		},
	})
	if l.far = c; err != nil {
		x.w.complain("%v", err)
	}
}

// await returns the parent when it can be reached. Clients come after a pause that they choose by
// chance: here all wait for the same moments.
func (l *line) await(ctx context.Context) (tiers.Feeder, error) {
	const grain = 100 * time.Millisecond
	for {
		select {
		case <-time.After(time.Until(time.Now().Truncate(grain).Add(grain))):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		l.mu.Lock()
		parent, ready := l.parent, !l.cut && time.Since(l.lost) >= grain
		l.mu.Unlock()
		if ready {
			return parent, nil
		}
	}
}

func (x *wires) close() {
	for _, p := range x.w.places {
		if err := p.up.far.Close(); err != nil {
			x.w.complain("%v", err)
		}
	}
	for _, s := range x.servers {
		if err := s.Close(); err != nil {
			x.w.complain("%v", err)
		}
	}
}
