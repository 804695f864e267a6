package server

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/client"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestAgentClaimsPriorityOnlyWhileALeaseRuns(t *testing.T) {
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
		s := Serve(l, Config{
			Member: "m1", Tier: sessions.Tier(), Sessions: sessions,
			Routes: func() []string { return []string{"/"} },
			Ready:  func() error { return nil },
			Who:    func(net.Conn) (Agent, error) { return Agent{Trusted: true}, nil },
		})
		defer s.Close()
		var claimed atomic.Bool
		c, err := client.Open(client.Config{
			Members: []string{addr},
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				claimed.Store(peernet.HasPriority(ctx))
				return network.Host("10.0.1.1").Dial(ctx, addr)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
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
		s.disconnectAll()
		expect("without an ephemeral znode", time.Second, false)
		_, err = tiers.Do(t.Context(), c, tiers.Txn{Session: lease.ID, Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/lock", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
		}})
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		expect("during the lease", time.Second, true)
		expect("after the lease", 2*timeout, false)
	})
}
