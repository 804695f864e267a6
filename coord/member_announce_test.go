package coord

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// dialCounter counts established connections.
type dialCounter struct {
	peernet.Network
	count *atomic.Int64
}

func (d dialCounter) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := d.Network.Dial(ctx, addr)
	if err == nil {
		d.count.Add(1)
	}
	return c, err
}

func TestLeaderlessMembersReuseConnections(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		c := newTestCluster(t, 1, 5, func(cfg *Config) {
			cfg.Network = dialCounter{cfg.Network, &dials}
		})
		defer c.close()
		for _, name := range []string{"m1", "m2", "m3"} {
			c.Kill(name, 0)
		}
		time.Sleep(10 * time.Second)
		if dials.Swap(0) == 0 {
			t.Fatal("no connections were counted")
		}
		time.Sleep(30 * time.Second)
		// One connection per announcement would amount to 120.
		if n := dials.Load(); n > 40 {
			t.Errorf("two members without a leader opened %d connections in 30s", n)
		}
	})
}
