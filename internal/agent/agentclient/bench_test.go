package agentclient

import (
	"context"
	"fmt"
	"net"
	"testing"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// loopbackClient returns a client of an in-memory member, connected over TCP.
func loopbackClient(b *testing.B) *Client {
	cluster := clustertest.New(memtier.Options{})
	b.Cleanup(cluster.Stop)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	s := agentserver.Serve(l, agentserver.Config{
		Member: "m1", Tier: cluster.Sessions.Tier(), Sessions: cluster.Sessions,
		Routes: func() []string { return []string{"/"} }, Ready: func() error { return nil },
		Who: func(net.Conn) (agentserver.Agent, error) { return agentserver.Agent{Trusted: true}, nil },
	})
	b.Cleanup(func() { s.Close() })
	c := Open(Config{
		Members: []string{l.Addr().String()},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
	})
	b.Cleanup(func() { c.Close() })
	return c
}

func BenchmarkSetAndGet(b *testing.B) {
	for _, size := range []int{100, 100_000} {
		b.Run(fmt.Sprint(size, " bytes"), func(b *testing.B) {
			c, ctx := loopbackClient(b), b.Context()
			set := tiers.Txn{Ops: []tiers.Op{
				{Kind: tiers.OpSetData, Path: "/", Data: make([]byte, size), Version: tiers.AnyVersion},
			}}
			b.ReportAllocs()
			b.SetParallelism(16)
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					_, err := tiers.Do(ctx, c, set)
					if err == nil {
						_, err = c.Read(ctx, tiers.Query{Path: "/", Want: tiers.WantData})
					}
					if err != nil {
						b.Error(err)
					}
				}
			})
		})
	}
}
