//go:build long

package coord

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

var churnInstances = flag.Int("churn.instances", 2000, "instances that TestFleetOutlastsChurn replaces")

// churnUsage is a sample of the resources that a whole fleet uses.
type churnUsage struct{ heap, goroutines, conns, logLines int64 }

// usageMeter counts the open connections and the log lines of all instances.
type usageMeter struct{ conns, logLines atomic.Int64 }

func (m *usageMeter) Write(line []byte) (int, error) {
	m.logLines.Add(1)
	return len(line), nil
}

// sample returns the current usage, with the log lines since the previous sample.
func (m *usageMeter) sample() churnUsage {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the sync.Pools
	runtime.ReadMemStats(&stats)
	return churnUsage{int64(stats.HeapAlloc), int64(runtime.NumGoroutine()), m.conns.Load(), m.logLines.Swap(0)}
}

type meteredNetwork struct {
	fleetNetwork
	meter *usageMeter
}

func (n meteredNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.fleetNetwork.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	n.meter.conns.Add(1)
	return &meteredConn{Conn: c, meter: n.meter}, nil
}

var _ peernet.Network = meteredNetwork{}

type meteredConn struct {
	net.Conn
	meter  *usageMeter
	closed atomic.Bool
}

func (c *meteredConn) Close() error {
	if !c.closed.Swap(true) {
		c.meter.conns.Add(-1)
	}
	return c.Conn.Close()
}

// The leader of the first election is never replaced, so it would accumulate whatever the others
// leave behind. Of the others, the oldest is replaced every ten seconds, alternately with and
// without Close. Each instance holds a lock for as long as it runs.
func TestFleetOutlastsChurn(t *testing.T) {
	longtest.Require(t)
	const period, samples = 10 * time.Second, 10
	total := *churnInstances
	faketime.TestWithin(t, time.Hour+2*period*time.Duration(total), func(t *testing.T) {
		t.Cleanup(func() { <-time.After(time.Minute) })
		s := newTestFleet(newTestNetwork(t, 1), 0)
		defer func() { s.each(s.running(), s.kill) }()
		meter := new(usageMeter)
		d, order := newDeployment(s, 4, func(_ int, c *Config) {
			c.Network = meteredNetwork{c.Network.(fleetNetwork), meter}
			c.Logger, c.strongParts = slog.New(slog.NewTextHandler(meter, nil)), withSimulatedDisk
		})
		held := make(map[int]*lock.Held)
		acquire := func(i int) {
			var err error
			held[i], err = lock.New(d.node(i), fmt.Sprint("/locks/", i)).Acquire(t.Context())
			failOnError(t, err)
		}
		for _, i := range order {
			acquire(i)
		}
		queue, usage := order[1:], []churnUsage(nil)
		for n := range total {
			due, added, old := time.After(period), d.add(), queue[0]
			queue = append(queue[1:], added)
			d.awaitDeployed(added)
			acquire(added)
			stat, err := d.node(added).Put(t.Context(), "/count", []byte(strconv.Itoa(n)))
			if err != nil || int(stat.Version) != n {
				t.Fatalf("write %d = version %d, %v, want version %d", n, stat.Version, err, n)
			}
			createSequential(t, d.node(added))
			if lost := held[old].State().Lost; lost != nil {
				t.Fatalf("instance %d: %s", old, lost.Story())
			}
			if n%2 == 0 {
				d.kill(old)
			} else {
				failOnError(t, held[old].Release(t.Context()))
				failOnError(t, d.shutdown(old, closeTimeout))
			}
			delete(held, old)
			d.env.publish(fleetName, d.running()...)
			failOnError(t, os.RemoveAll(d.dir(old)))
			<-due
			if (n+1)%(total/samples) == 0 {
				usage = append(usage, meter.sample())
				t.Logf("after %d instances: %+v", n+1, usage[len(usage)-1])
			}
		}
		if lost := held[order[0]].State().Lost; lost != nil {
			t.Errorf("instance %d: %s", order[0], lost.Story())
		}
		checkLevelUsage(t, usage[1], usage[len(usage)-1], total)
	})
}

func checkLevelUsage(t *testing.T, early, late churnUsage, instances int) {
	t.Helper()
	// Each voter's registration is permanent, and the test's own writes and hosts need memory too.
	const bytesPerInstance = 8 << 10
	if limit := early.heap*5/4 + int64(instances)*bytesPerInstance; late.heap > limit {
		t.Errorf("heap = %d bytes, want at most %d", late.heap, limit)
	}
	for name, count := range map[string][2]int64{
		"goroutines": {early.goroutines, late.goroutines}, "connections": {early.conns, late.conns},
		"log lines": {early.logLines, late.logLines},
	} {
		if limit := count[0] * 3 / 2; count[1] > limit {
			t.Errorf("%s = %d, want at most %d", name, count[1], limit)
		}
	}
}
