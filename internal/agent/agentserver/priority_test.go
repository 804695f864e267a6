package agentserver

import (
	"context"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/testkit/turntest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestAgentHasPriorityOnlyWhileALeaseRuns(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // a single slot determines the order
	faketime.Test(t, func(t *testing.T) {
		const addr, timeout = "10.0.0.1:7400", 10 * time.Second
		network, tree := simnet.New(1), memtier.New(memtier.Options{})
		defer tree.Close()
		sessions := memtier.NewSessions(tree, time.Second, time.Minute)
		defer sessions.Stop()
		l, err := network.Host("10.0.0.1").Listen(addr)
		if err != nil {
			t.Fatal(err)
		}
		admitted := make(chan string, 100)
		s := Serve(l, Config{
			TierFor: func(from net.Addr, _ *Agent) tiers.Tier {
				admitted <- from.String()
				return sessions.Tier()
			},
			Member: "m1", Tier: sessions.Tier(), Sessions: sessions,
			Routes: func() []string { return []string{"/"} },
			Ready:  func() error { return nil },
			Who:    func(net.Conn) (Agent, error) { return Agent{Trusted: true}, nil },
		})
		defer s.Close()
		var claimed atomic.Bool
		c := agentclient.Open(agentclient.Config{
			Members: []string{addr},
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				claimed.Store(peernet.HasPriority(ctx))
				return network.Host("10.0.1.1").Dial(ctx, addr)
			},
		})
		defer c.Close()
		expect := func(when string, wait time.Duration, want bool) {
			t.Helper()
			time.Sleep(wait)
			if got := claimed.Load(); got != want {
				t.Errorf("priority of the last dial %s = %v, want %v", when, got, want)
			}
		}

		lease, err := c.Sessions().Open(t.Context(), timeout, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		s.DisconnectAll()
		expect("without an ephemeral znode", time.Second, false)
		_, err = tiers.Do(t.Context(), c, tiers.Txn{Session: lease.ID, Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/lock", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
		}})
		if err != nil {
			t.Fatal(err)
		}
		// The holder alternates with the other agents, although they have arrived later. Any that has
		// left must get no turn, and the rest must be served.
		release := turntest.Occupy(t, s.turns.Handshakes)
		s.DisconnectAll()
		time.Sleep(time.Second)
		var others []*protocol.Link
		for range 10 {
			conn, err := network.Host("10.0.2.1").Dial(t.Context(), addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			l := protocol.NewLink(conn, protocol.ClientBuffer)
			hello := &protocol.Hello{DelaysReceipts: true}
			l.Send(protocol.Message{Kind: protocol.KindHello, Body: func() []any { return []any{hello} }})
			others = append(others, l)
			time.Sleep(10 * time.Millisecond)
		}
		others[0].Fail(net.ErrClosed)
		time.Sleep(100 * time.Millisecond)
		if waiting := s.turns.Handshakes.Stats().Waiting; waiting != 10 || s.Agents() != 0 {
			t.Errorf("%d agents wait and %d are served, want 10 and 0", waiting, s.Agents())
		}
		for len(admitted) > 0 {
			<-admitted
		}
		release()
		if first := <-admitted; !strings.HasPrefix(first, "10.0.1.1:") {
			t.Errorf("the first agent is %s, want the holder", first)
		}
		time.Sleep(100 * time.Millisecond)
		if s.Agents() != 10 || c.Member() != "m1" {
			t.Errorf("%d agents are served, and the holder by %q, want 10 and m1", s.Agents(), c.Member())
		}

		s.Close()
		expect("during the lease", time.Second, true)
		expect("after the lease", 2*timeout, false)
	})
}
