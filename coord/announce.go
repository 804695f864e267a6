package coord

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
)

// announceEvery is the interval at which a member without a leader contacts the voters. It must be
// well below bootstrapDelay.
const announceEvery = 500 * time.Millisecond

// announceCluster contacts the voters while there is no leader, until ctx is canceled. A voter that
// lost its disk learns from the handshake that its cluster exists, and does not bootstrap another.
// While there is a leader, its heartbeats have the same effect.
func (m *member) announceCluster(ctx context.Context) {
	type voter struct{ name, addr string }
	var work sync.WaitGroup
	defer work.Wait()
	running := make(map[voter]context.CancelFunc)
	for sleepFor(ctx, announceEvery) {
		wanted := make(map[voter]bool)
		if leader, _ := m.strong.Leader(); leader == "" && m.expulsion.err() == nil {
			for _, x := range m.roster.members() {
				if x.Role == string(Voter) && x.Name != m.cfg.Name {
					wanted[voter{x.Name, x.Address}] = true
				}
			}
		}
		for v, stop := range running {
			if !wanted[v] {
				stop()
				delete(running, v)
			}
		}
		for v := range wanted {
			if running[v] == nil {
				ctx, stop := context.WithCancel(ctx)
				running[v] = stop
				work.Go(func() { m.greeter.keepConnected(ctx, v.name, v.addr) })
			}
		}
	}
}

// keepConnected maintains one verified connection to a member until ctx is canceled. It dials again
// only after a failure: repeated TLS handshakes can keep overloaded members from electing a leader.
func (g *greeter) keepConnected(ctx context.Context, name, addr string) {
	connect := func() *peernet.Client {
		return peernet.NewClient(func(ctx context.Context) (net.Conn, error) {
			return g.port.DialMember(ctx, peernet.Hello, name, addr)
		})
	}
	client := connect()
	defer func() { client.Close() }()
	for ctx.Err() == nil {
		next, me := time.Now().Add(announceEvery), g.me()
		body, err := wire.Marshal(&me, &me.release)
		if err == nil {
			call, cancel := context.WithTimeout(ctx, helloTimeout)
			_, err = client.Call(call, methodHello, body)
			cancel()
		}
		if err != nil {
			client.Close()
			client = connect()
		}
		sleepFor(ctx, time.Until(next))
	}
}
