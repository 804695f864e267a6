package server

import (
	"context"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// slowDownlink is a network whose connections read 200 kB/s.
type slowDownlink struct {
	peernet.Network
	dials atomic.Int32
}

func (n *slowDownlink) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	n.dials.Add(1)
	return slowDownlinkConn{c}, nil
}

type slowDownlinkConn struct{ net.Conn }

func (c slowDownlinkConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 8<<10)])
	time.Sleep(time.Duration(n) * time.Second / 200_000)
	return n, err
}

// Two responses of 4.5 MB reach the total of 8 MiB, and take over two session timeouts to send.
func TestLockHoldersOutlastSlowAndWaitingSubtreeReads(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const values, valueSize, minWait = 10, 450_000, 15 * time.Second
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.MemoryLimit = 64 << 20
		}))
		for i := range values {
			if _, err := c.Node(0).Put(t.Context(), "/data/"+strconv.Itoa(i), make([]byte, valueSize)); err != nil {
				t.Fatal(err)
			}
		}
		readWithLock := func(client *agent.Agent, name string) {
			held, err := lock.New(client, "/locks/"+name).Acquire(t.Context())
			if err != nil {
				t.Errorf("%s: Acquire: %v", name, err)
				return
			}
			if s, err := data.GetSubtree(t.Context(), client, "/data"); err != nil || len(s.Znodes) != 1+values {
				t.Errorf("%s: GetSubtree = %d znodes, %v; want %d", name, len(s.Znodes), err, 1+values)
			}
			if err := context.Cause(held.Context()); err != nil {
				t.Errorf("%s: the lock was lost: %v", name, err)
			}
		}

		var cfg agent.Config
		fast := c.Agent(c.AddAgent(func(given *agent.Config) { cfg = *given }))
		network := &slowDownlink{Network: cfg.Network}
		cfg.Network = network
		var reading sync.WaitGroup
		for _, name := range []string{"slow1", "slow2"} {
			slow, err := agent.Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer slow.Close()
			reading.Go(func() { readWithLock(slow, name) })
		}
		time.Sleep(2 * time.Second)

		begun, dials := time.Now(), network.dials.Load()
		readWithLock(fast, "fast")
		if took := time.Since(begun); took < minWait {
			t.Errorf("the third read took %v, want it to wait at least %v", took, minWait)
		}
		reading.Wait()
		if got := network.dials.Load() - dials; got != 0 {
			t.Errorf("the slow clients reconnected %d times, want 0", got)
		}
	})
}
