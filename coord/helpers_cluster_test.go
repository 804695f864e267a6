package coord

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// testCluster runs members m1, m2 and so on at fixed addresses of a testNetwork. It implements
// nemesis.Cluster. Tests that need only the public API use coordtest instead.
type testCluster struct {
	*testNetwork
	noRaftFaults
	tune    func(*Config)
	members []*testMember
	began   time.Time      // the origin of times in failure reports
	starts  sync.WaitGroup // the goroutines that start and stop members
}

var _ nemesis.Cluster = (*testCluster)(nil)

type testMember struct {
	name, host, dir string
	clock           *nemesis.Clock // stamps gossip records
	disk            *simdisk.Disk  // holds the Raft log; if nil, real files are used

	mu      sync.Mutex
	node    *Node         // guarded by mu; nil while the member is down or starting
	running bool          // guarded by mu
	stopped chan struct{} // guarded by mu; closed when the latest start or stop has finished
}

// newTestCluster starts a cluster and waits until it is ready. If tune is not nil, it adjusts the
// configuration at each start of a member. Call it in a synctest bubble.
func newTestCluster(t *testing.T, seed uint64, size int, tune func(*Config)) *testCluster {
	c := newStoppedCluster(t, seed, size, tune)
	c.startAll()
	return c
}

// addresses returns the members' peer addresses.
func (c *testCluster) addresses() (all []string) {
	for _, m := range c.members {
		all = append(all, m.host+":7400")
	}
	return all
}

// newStoppedCluster returns a cluster without starting its members.
func newStoppedCluster(
	t *testing.T, seed uint64, size int, tune func(*Config),
) *testCluster {
	c := &testCluster{testNetwork: newTestNetwork(t, seed), tune: tune}
	disks := t.TempDir()
	for i := range size {
		gone := make(chan struct{})
		close(gone)
		name := fmt.Sprintf("m%d", i+1)
		c.members = append(c.members, &testMember{
			name: name, host: fmt.Sprintf("10.0.0.%d",
				i+1), dir: filepath.Join(disks, name), stopped: gone,
			clock: nemesis.NewClock(),
		})
	}
	return c
}

func (c *testCluster) startAll() {
	for _, m := range c.members {
		if err := c.Start(m.name); err != nil {
			c.t.Fatal(err)
		}
	}
	c.starts.Wait()
	for _, m := range c.members {
		ready(c.t, m.current())
	}
}

// stores opens the member's simulated disk.
func (m *testMember) stores() (*strong.Stores, error) {
	return clustertest.OpenRaftStores(m.disk, filepath.Join(m.dir, datadir.StrongDir))
}

// close stops all members.
func (c *testCluster) close() {
	c.starts.Wait()
	for _, m := range c.members {
		c.Stop(m.name)
	}
	c.starts.Wait()
	<-time.After(time.Minute) // memberlist does not wait for its last probe, which must time out
}

func (c *testCluster) member(name string) *testMember {
	for _, m := range c.members {
		if m.name == name {
			return m
		}
	}
	return nil
}

// current returns the running node, or nil.
func (m *testMember) current() *Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.node
}

func (c *testCluster) Members() (names []string) {
	for _, m := range c.members {
		names = append(names, m.name)
	}
	return names
}

func (c *testCluster) Leader() string {
	for _, m := range c.members {
		if n := m.current(); n != nil && n.member().strong.Leads() {
			return m.name
		}
	}
	return ""
}

func (c *testCluster) Running(name string) bool {
	m := c.member(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running
}

func (c *testCluster) Host(name string) string          { return c.member(name).host }
func (c *testCluster) Clock(name string) *nemesis.Clock { return c.member(name).clock }
func (c *testCluster) Disk(name string) *simdisk.Disk   { return c.member(name).disk }

// Start starts the member in the background, after its previous process has exited.
func (c *testCluster) Start(name string) error {
	m := c.member(name)
	m.mu.Lock()
	m.running = true
	last, done := m.stopped, make(chan struct{})
	m.stopped = done
	m.mu.Unlock()
	c.starts.Go(func() {
		defer close(done)
		<-last
		c.net.Up(m.host)
		cfg := Config{
			Name: m.name, Dir: m.dir, Bind: m.host + ":7400", Network: c.net.Host(m.host),
			Join: c.addresses(), BootstrapExpect: len(c.members), Tick: time.Second,
			Logger: testLogger(m.name),
		}
		if c.tune != nil {
			c.tune(&cfg)
		}
		if m.disk != nil {
			cfg.strongParts = func(s *strong.Config) { s.Stores = m.stores }
		}
		parts := cfg.gossipParts
		cfg.gossipParts = func(g *eventual.Config) {
			g.Clock = m.clock.Now
			if parts != nil {
				parts(g)
			}
		}
		n, err := Open(c.t.Context(), cfg)
		if err != nil {
			c.t.Errorf("start %s: %v", m.name, err)
			return
		}
		m.mu.Lock()
		m.node = n
		m.mu.Unlock()
	})
	return nil
}

// end stops the member in the background by calling f, unless it is already stopped.
func (c *testCluster) end(name string, f func(*Node) error) {
	m := c.member(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.running {
		return
	}
	m.running = false
	last, done := m.stopped, make(chan struct{})
	m.stopped = done
	c.starts.Go(func() {
		defer close(done)
		<-last // it may still be starting
		m.mu.Lock()
		n := m.node
		m.node = nil
		m.mu.Unlock()
		if n == nil {
			return
		}
		if err := f(n); err != nil {
			c.t.Errorf("stop %s: %v", m.name, err)
		}
	})
}

func (c *testCluster) Kill(name string, tail simdisk.Tail) {
	c.end(name, func(n *Node) error {
		c.net.Down(c.Host(name))
		if d := c.Disk(name); d != nil {
			d.Crash(tail)
		}
		return n.Abort()
	})
}

func (c *testCluster) Stop(name string) { c.end(name, (*Node).Close) }

// Handover makes the member transfer its leadership.
func (c *testCluster) Handover(name string) {
	if n := c.member(name).current(); n != nil {
		c.starts.Go(func() { _ = n.member().strong.Handover(c.t.Context()) })
	}
}
