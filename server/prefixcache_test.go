package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// meteredMachine counts the bytes that a host receives on the connections that it dials.
type meteredMachine struct {
	*clustertest.Machine
	received *atomic.Int64
}

func (m meteredMachine) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := m.Machine.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return meteredConn{conn, m.received}, nil
}

type meteredConn struct {
	net.Conn
	received *atomic.Int64
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(int64(n))
	return n, err
}

func TestAgentServesCurrentPrefixFromCacheDuringUnrelatedWrites(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]struct {
		relay   bool
		latency time.Duration
	}{
		"direct":    {latency: time.Millisecond},
		"slow link": {latency: 80 * time.Millisecond},
		"relay":     {relay: true, latency: 10 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				const size = 500_000
				c := newValueOutage(t, coord.Voter)
				c.set("/config/shop/large", strings.Repeat("x", size))
				var relay []string
				if s.relay {
					relay = append(relay, c.Host(c.addAgent(func(cfg *agent.Config) {
						cfg.Listen = cfg.Network.(*clustertest.Machine).IP + simulatedPeerPort
					}))+simulatedPeerPort)
				}

				// The cluster's own agents cannot have another network, so one lends its host.
				var cfg agent.Config
				var received atomic.Int64
				c.reader = c.AddAgent(func(own *agent.Config) { cfg = *own })
				cfg.Network = meteredMachine{cfg.Network.(*clustertest.Machine), &received}
				cfg.Mirror = []string{"/config"}
				if s.relay {
					cfg.Members = relay
				}
				reader, err := agent.Open(t.Context(), cfg)
				mustDo(t, "open the agent", err)
				t.Cleanup(func() { reader.Close() })
				c.serve(c.reader, func() Node { return reader })
				<-time.After(time.Second)
				if n := received.Swap(0); n < size {
					t.Fatalf("the agent received %d bytes at its start, want its cache of %d", n, size)
				}
				c.SetLatency(s.latency/2, s.latency)

				var writers sync.WaitGroup
				defer writers.Wait()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				for _, path := range []string{"/config/other", "/plain/other", strongValue} {
					writers.Go(func() {
						for ctx.Err() == nil {
							_, _ = reader.Put(ctx, path, nil) // only adds load
							<-time.After(5 * time.Millisecond)
						}
					})
				}

				for i := range 10 {
					value := fmt.Sprint("color-", i)
					c.set("/config/shop/color", value)
					r := c.readPrefix("/config/shop")
					if !strings.Contains(r.body, value) || r.StalenessMS != 0 {
						t.Fatalf("GET = %.300s, want the acknowledged %s without staleness", r.body, value)
					}
					if poll := c.readPrefix("/config/shop", "&wait=50ms&index=", r.Index); poll.Index != r.Index {
						t.Fatalf("poll = %.300s, want the index %d", poll.body, r.Index)
					}
				}

				// A write elsewhere advances the member's zxid, but causes no update of the cache.
				cancel()
				writers.Wait()
				for range 10 {
					c.set(strongValue, "after")
					if r := c.readPrefix("/config/shop"); r.status != http.StatusOK {
						t.Fatalf("GET = %.300s, want status 200", r.body)
					}
				}
				if n := received.Load(); n >= size {
					t.Errorf("the agent received %d bytes, want less than the directory's %d", n, size)
				}
			})
		})
	}
}
