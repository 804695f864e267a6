package membership

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
)

// announceInterval is the interval at which a member without a leader contacts the voters. It must
// be well below bootstrapDelay.
const announceInterval = 500 * time.Millisecond

// AnnounceCluster contacts the voters while there is no leader, until ctx is canceled. A voter that
// lost its disk learns from the handshake that its cluster exists, and does not bootstrap another.
// While there is a leader, its heartbeats have the same effect. A removed member stays silent.
func (g *Greeter) AnnounceCluster(ctx context.Context, removal *Removal) {
	type voter struct{ name, addr string }
	var work sync.WaitGroup
	defer work.Wait()
	running := make(map[voter]context.CancelFunc)
	for retry.Sleep(ctx, align.Until(announceInterval)) == nil {
		wanted := make(map[voter]bool)
		if leader, _ := g.roster.raft.Leader(); leader == "" && removal.Err() == nil {
			for _, x := range g.roster.Members() {
				if x.Role == string(Voter) && x.Name != g.self {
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
				work.Go(func() { g.keepConnected(ctx, v.name, v.addr) })
			}
		}
	}
}

// keepConnected maintains one verified connection to a member until ctx is canceled. It dials again
// only after a failure: repeated TLS handshakes can keep overloaded members from electing a leader.
func (g *Greeter) keepConnected(ctx context.Context, name, addr string) {
	connect := func() *peernet.Client {
		return peernet.NewClient(func(ctx context.Context) (net.Conn, error) {
			return g.port.DialMember(ctx, peernet.Hello, name, addr)
		})
	}
	client := connect()
	defer func() { client.Close() }()
	for ctx.Err() == nil {
		next, me := time.Now().Add(announceInterval), g.Greeting()
		body, err := wire.Marshal(&me, &me.release)
		if err == nil {
			call, cancel := context.WithTimeout(ctx, peerrpc.Timeout)
			_, err = client.Call(call, peerrpc.MethodHello, body)
			cancel()
		}
		if err != nil {
			client.Close()
			client = connect()
		}
		_ = retry.Sleep(ctx, time.Until(next)) // the loop checks ctx
	}
}
