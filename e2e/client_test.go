package e2e

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

var openACL = zk.WorldACL(zk.PermAll)

// client is a go-zookeeper client that tries its servers in order and can simulate a crash.
type client struct {
	*zk.Conn
	mu     sync.Mutex
	conns  []net.Conn // all connections ever opened; guarded by mu
	killed bool       // guarded by mu
	lost   int        // sessions that the server declared expired; guarded by mu
	drops  int        // connections lost; guarded by mu
}

// connect opens a session at the first member. The client fails over to the others.
func connect(t *testing.T, timeout time.Duration, members ...*member) *client {
	t.Helper()
	servers := make([]string, len(members))
	for i, m := range members {
		servers[i] = m.ZK
	}
	c := &client{}
	connected := make(chan struct{})
	var once sync.Once
	conn, _, err := zk.Connect(servers, timeout,
		zk.WithLogger(discardLogger{}),
		zk.WithHostProvider(&orderedHosts{servers: slices.Clone(servers)}), zk.WithDialer(c.dial),
		zk.WithEventCallback(func(e zk.Event) {
			c.mu.Lock()
			defer c.mu.Unlock()
			switch {
			case e.Type != zk.EventSession:
			case e.State == zk.StateHasSession:
				once.Do(func() { close(connected) })
			case e.State == zk.StateExpired:
				c.lost++
			case e.State == zk.StateDisconnected:
				c.drops++
			}
		}))
	if err != nil {
		t.Fatal(err)
	}
	c.Conn = conn
	t.Cleanup(conn.Close)
	select {
	case <-connected:
	case <-time.After(waitTimeout):
		t.Fatalf("no session at %v after %v", servers, waitTimeout)
	}
	return c
}

func (c *client) dial(network, address string, timeout time.Duration) (net.Conn, error) {
	c.mu.Lock()
	dead := c.killed
	c.mu.Unlock()
	if dead {
		return nil, errors.New("this client was killed")
	}
	conn, err := net.DialTimeout(network, address, timeout)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.killed {
		conn.Close()
		return nil, errors.New("this client was killed")
	}
	c.conns = append(c.conns, conn)
	return conn, nil
}

// kill simulates a crash: it closes the connections without closing the session.
func (c *client) kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killed = true
	for _, conn := range c.conns {
		conn.Close()
	}
}

// sessionsLost returns how often a server reported that the session had expired.
func (c *client) sessionsLost() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lost
}

func (c *client) disconnects() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.drops
}

// makePath creates path and any missing ancestors.
func (c *client) makePath(t *testing.T, path string) {
	t.Helper()
	for i := 1; i <= len(path); i++ {
		if i == len(path) || path[i] == '/' {
			if _, err := c.Create(path[:i], nil, 0, openACL); err != nil &&
				!errors.Is(err, zk.ErrNodeExists) {
				t.Fatalf("create %s: %v", path[:i], err)
			}
		}
	}
}

// checkExists returns a condition that holds if the existence of path equals want.
func (c *client) checkExists(path string, want bool) func() error {
	return func() error {
		got, _, err := c.Exists(path)
		if err == nil && got != want {
			err = fmt.Errorf("Exists(%s) = %v, want %v", path, got, want)
		}
		return err
	}
}

// orderedHosts is a zk.HostProvider that preserves the order of its servers. It ignores the
// argument of Init, which the library has shuffled.
type orderedHosts struct {
	servers []string // never changes
	mu      sync.Mutex
	next    int // guarded by mu
	good    int // index of the last successful server; guarded by mu
	tried   int // attempts since the last connection; guarded by mu
}

func (p *orderedHosts) Init([]string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.good = len(p.servers) - 1
	return nil
}

func (p *orderedHosts) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.servers)
}

func (p *orderedHosts) Next() (server string, retryStart bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := p.next % len(p.servers)
	retryStart = i == p.good && p.tried > 0 // makes the library wait one second
	p.next++
	p.tried++
	return p.servers[i], retryStart
}

func (p *orderedHosts) Connected() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.good = (p.next - 1) % len(p.servers)
	p.tried = 0
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}
