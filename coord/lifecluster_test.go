package coord

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// lifeCluster is a cluster of whole members on a simulated network and real disks, for a
// nemesis.Nemesis. To be used in a synctest bubble.
type lifeCluster struct {
	t       *testing.T
	net     *simnet.Net
	tune    func(*Config)
	members []*lifeMember
	begun   time.Time      // when the story began
	starts  sync.WaitGroup // the goroutines that start and stop members
}

var _ nemesis.Cluster = (*lifeCluster)(nil)

type lifeMember struct {
	name, host, dir string
	clock           *nemesis.Clock // what it stamps gossip's records with
	disk            *simdisk.Disk  // of its log; nil: a real one

	mu      sync.Mutex
	node    *Node         // guarded by mu; nil while it is dead or starting
	running bool          // guarded by mu
	stopped chan struct{} // guarded by mu; closed when the last process has ended
}

func newLifeCluster(t *testing.T, seed uint64, size int, disks string, tune func(*Config)) *lifeCluster {
	c := layLifeCluster(t, seed, size, disks, tune)
	c.begin()
	return c
}

// addresses is where agents find the members.
func (c *lifeCluster) addresses() (all []string) {
	for _, m := range c.members {
		all = append(all, m.host+":7400")
	}
	return all
}

// layLifeCluster returns a cluster whose members don't run yet.
func layLifeCluster(
	t *testing.T, seed uint64, size int, disks string, tune func(*Config),
) *lifeCluster {
	c := &lifeCluster{t: t, net: simnet.New(seed), tune: tune}
	for i := range size {
		gone := make(chan struct{})
		close(gone)
		name := fmt.Sprintf("m%d", i+1)
		c.members = append(c.members, &lifeMember{
			name: name, host: fmt.Sprintf("10.0.0.%d", i+1), dir: filepath.Join(disks, name), stopped: gone,
			clock: nemesis.NewClock(),
		})
	}
	return c
}

func (c *lifeCluster) begin() {
	for _, m := range c.members {
		if err := c.Start(m.name); err != nil {
			c.t.Fatal(err)
		}
	}
	c.starts.Wait()
	for _, m := range c.members {
		ready(c.t, m.now())
	}
}

// stores are those of the member's simulated disk. A member that finds no files would not start.
func (m *lifeMember) stores() (*strong.Stores, error) {
	for _, name := range []string{"log", "stable.db"} {
		if err := os.MkdirAll(filepath.Join(m.dir, datadir.StrongDir, name), 0o700); err != nil {
			return nil, err
		}
	}
	log, stable, snapshots := m.disk.Open()
	return &strong.Stores{Log: log, Stable: stable, Snapshots: snapshots}, nil
}

// close stops all members.
func (c *lifeCluster) close() {
	c.starts.Wait()
	for _, m := range c.members {
		c.Stop(m.name)
	}
	c.starts.Wait()
	<-time.After(time.Minute) // memberlist does not wait for its last probe, which ends by its timeout
}

func (c *lifeCluster) member(name string) *lifeMember {
	for _, m := range c.members {
		if m.name == name {
			return m
		}
	}
	return nil
}

// now is the running member; nil while there is none.
func (m *lifeMember) now() *Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.node
}

func (c *lifeCluster) Members() (names []string) {
	for _, m := range c.members {
		names = append(names, m.name)
	}
	return names
}

func (c *lifeCluster) Leader() string {
	for _, m := range c.members {
		if n := m.now(); n != nil && n.member().strong.Leads() {
			return m.name
		}
	}
	return ""
}

func (c *lifeCluster) Running(name string) bool {
	m := c.member(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running
}

func (c *lifeCluster) Host(name string) string          { return c.member(name).host }
func (c *lifeCluster) Net() *simnet.Net                 { return c.net }
func (c *lifeCluster) Clock(name string) *nemesis.Clock { return c.member(name).clock }
func (c *lifeCluster) Disk(name string) *simdisk.Disk   { return c.member(name).disk }

// Start begins a new process, once the last one has ended.
func (c *lifeCluster) Start(name string) error {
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
		var join []string
		for _, x := range c.members {
			join = append(join, x.host+":7400")
		}
		cfg := Config{
			Name: m.name, Dir: m.dir, Bind: m.host + ":7400", Network: c.net.Host(m.host), Join: join,
			BootstrapExpect: len(c.members), Tick: time.Second, Logger: testLogger(m.name),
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

// end ends the process that runs, if there is one, with f.
func (c *lifeCluster) end(name string, f func(*Node) error) {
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

func (c *lifeCluster) Kill(name string, tail simdisk.Tail) {
	c.end(name, func(n *Node) error {
		c.net.Down(c.Host(name))
		if d := c.Disk(name); d != nil {
			d.Crash(tail)
		}
		return n.Abort()
	})
}

func (c *lifeCluster) Stop(name string) { c.end(name, (*Node).Close) }

// Handover has the member give its leadership away.
func (c *lifeCluster) Handover(name string) {
	if n := c.member(name).now(); n != nil {
		c.starts.Go(func() { _ = n.member().strong.Handover(c.t.Context()) })
	}
}

// What follows is of the strong tier's own kit: schedules for whole members don't draw it.
func (c *lifeCluster) SetVote(string, bool)             {}
func (c *lifeCluster) Exchange(string, bool) string     { return "" }
func (c *lifeCluster) Retune(string, *rand.Rand) string { return "" }
func (c *lifeCluster) Raise() string                    { return "" }
