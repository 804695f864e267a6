package coord

import (
	"bytes"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// fleetEnv adds DNS and a bandwidth limit to the network of a testFleet.
type fleetEnv struct {
	records sync.Map     // host name to []string; a nil slice makes lookups hang
	rate    atomic.Int64 // bytes per second and outgoing stream; 0 is unlimited
	// hidesCopying hides fleet.Status.Copying from the leader. Set it before the first start.
	hidesCopying bool
}

// withEnv installs a fleetEnv and the default ReplaceAfter, then applies tune if it is not nil.
func (s *testFleet) withEnv(tune func(*Config)) *fleetEnv {
	env := new(fleetEnv)
	s.tune = func(_ int, c *Config) {
		c.Network, c.ReplaceAfter = fleetNetwork{c.Network, env}, 0
		if tune != nil {
			tune(c)
		}
	}
	return env
}

// publish makes name resolve to the given instances.
func (e *fleetEnv) publish(name string, instances ...int) {
	ips := []string{}
	for _, i := range instances {
		ips = append(ips, fleetHost(i))
	}
	e.records.Store(name, ips)
}

type fleetNetwork struct {
	peernet.Network
	env *fleetEnv
}

func (n fleetNetwork) SimulatedFiles() atomicfile.FS { return simhook.Files(n.Network) }

func (n fleetNetwork) LookupHost(ctx context.Context, host string) ([]string, error) {
	for {
		ips, ok := n.env.records.Load(host)
		switch {
		case !ok:
			return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		case ips.([]string) != nil:
			return ips.([]string), nil
		}
		if pause(ctx, time.Second); ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

func (n fleetNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if host, port, _ := net.SplitHostPort(addr); net.ParseIP(host) == nil {
		ips, err := n.LookupHost(ctx, host)
		if err != nil || len(ips) == 0 {
			return nil, &net.DNSError{Err: "lookup failed", Name: host}
		}
		addr = net.JoinHostPort(ips[0], port)
	}
	c, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	closed := make(chan struct{})
	return &fleetConn{c, n.env, closed, sync.OnceFunc(func() { close(closed) })}, nil
}

type fleetConn struct {
	net.Conn
	env        *fleetEnv
	closed     <-chan struct{}
	markClosed func()
}

// Close interrupts a throttled Write, as it does on a real connection.
func (c *fleetConn) Close() error {
	c.markClosed()
	return c.Conn.Close()
}

func (c *fleetConn) Write(b []byte) (int, error) {
	if rate := c.env.rate.Load(); rate > 0 && len(b) > 2048 {
		select {
		case <-time.After(time.Duration(len(b)) * time.Second / time.Duration(rate)):
		case <-c.closed:
			return 0, net.ErrClosed
		}
	}
	return c.Conn.Write(c.env.filter(b))
}

func (c *fleetConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, c.env.filter(b[:n]))
	return n, err
}

// filter implements hidesCopying by renaming a JSON key, which preserves frame lengths.
func (e *fleetEnv) filter(b []byte) []byte {
	if !e.hidesCopying {
		return b
	}
	return bytes.ReplaceAll(b, []byte(`"copying":`), []byte(`"_opying":`))
}

// shutdown stops an instance gracefully and takes its host off the network.
func (s *testFleet) shutdown(i int, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	n := s.remove(i)
	err := n.Shutdown(ctx)
	s.net.Down(fleetHost(i))
	n.Close() // waits for a shutdown that has outlived ctx
	return err
}

// stopStaggered starts a shutdown every gap and requires all of them to succeed.
func (s *testFleet) stopStaggered(instances []int, gap time.Duration) {
	s.each(instances, func(i int) {
		<-time.After(time.Duration(slices.Index(instances, i)) * gap)
		if err := s.shutdown(i, closeTimeout); err != nil {
			s.t.Errorf("stop %d: %v", i, err)
		}
	})
}

// boot starts n instances, writes /kept, and returns the leader, the followers and the non-voters,
// in that order.
func (s *testFleet) boot(n int) []int {
	s.t.Helper()
	s.each(upTo(n), s.start)
	s.awaitVoters(min(n, s.node(0).backend.(*autoNode).cfg.Voters))
	if _, err := s.node(0).Put(s.t.Context(), "/kept", []byte("yes")); err != nil {
		s.t.Fatal(err)
	}
	<-time.After(2 * time.Second)
	rank := func(i int) int {
		switch m := s.node(i).member(); {
		case m == nil:
			return 2
		case m.strong.Leads():
			return 0
		}
		return 1
	}
	order := upTo(n)
	slices.SortStableFunc(order, func(a, b int) int { return rank(a) - rank(b) })
	return order
}

// requireValue waits until a linearizable read of /kept returns want on every running instance.
func (s *testFleet) requireValue(t *testing.T, want string) {
	t.Helper()
	for _, i := range s.running() {
		until(t, s.node(i).Name()+" reads "+want, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			v, _, err := s.node(i).Get(ctx, "/kept")
			return err == nil && string(v) == want
		})
	}
	s.expectOneCluster()
}
