package strong

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers/tiertest/history"
)

// faultCluster is a strong tier on a simulated network and simulated disks, for a faults.Nemesis.
// To be used in a synctest bubble.
type faultCluster struct {
	t       *testing.T
	net     *simnet.Net
	members []*faultMember
	tune    func(*Config)
	rec     *history.Recorder // is told of the ends of sessions; nil: nobody is
	starts  sync.WaitGroup    // the goroutines that start and stop members
	over    chan struct{}     // closed by stop
	said    lastWords         // by the members
	polls   atomic.Int32      // changes of votes that are under way

	// onStart, if not nil, receives each tier that starts. It must not call the cluster's methods.
	onStart func(name string, tier *Tier)
	// fastRestarts makes Kill cancel the dials of the process. Otherwise they delay the next start
	// until they time out.
	fastRestarts bool

	releases releases
	history  *History // that the cluster begins with, at the newest level; nil: at the first one
}

var _ faults.Cluster = (*faultCluster)(nil)

type faultMember struct {
	c     *faultCluster
	name  string
	host  string
	disk  *simdisk.Disk
	clock *faults.Clock

	mu      sync.Mutex
	tier    *Tier         // guarded by mu; nil while it is dead or starting
	running bool          // guarded by mu
	start   uint64        // guarded by mu; counts starts
	stopped chan struct{} // guarded by mu; closed when the last process has left its port
	votes   uint64        // guarded by mu; counts what was said about its vote
	abort   func()        // guarded by mu; cancels the dials of the newest process, if not nil
	own     func(*Config) // guarded by mu; settings that the others don't have; nil: none
}

func newFaultCluster(t *testing.T, seed uint64, size int, tune func(*Config)) *faultCluster {
	c := &faultCluster{t: t, net: simnet.New(seed), tune: tune, over: make(chan struct{})}
	for i := range size {
		gone := make(chan struct{})
		close(gone)
		c.members = append(c.members, &faultMember{
			c: c, name: fmt.Sprintf("m%d", i+1), host: fmt.Sprintf("10.0.0.%d", i+1),
			disk: simdisk.New(seed*16+uint64(i), 300*time.Microsecond), clock: faults.NewClock(),
			stopped: gone,
		})
	}
	return c
}

// form starts all members and makes them one cluster.
func (c *faultCluster) form(ctx context.Context) error {
	var voters []Server
	for _, m := range c.members {
		voters = append(voters, Server{Name: m.name, Address: m.host + ":7400", Voter: true})
		if err := c.Start(m.name); err != nil {
			return err
		}
	}
	c.starts.Wait()
	if c.history != nil {
		for _, m := range c.members {
			m.now().BeginAt(NewestLevel, c.history)
		}
	}
	if err := c.members[0].now().Bootstrap(voters); err != nil {
		return err
	}
	for _, m := range c.members {
		if err := m.now().Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *faultCluster) member(name string) *faultMember {
	for _, m := range c.members {
		if m.name == name {
			return m
		}
	}
	return nil
}

// now is the tier of the running process; nil while there is none.
func (m *faultMember) now() *Tier {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.tier
}

func (c *faultCluster) Members() (names []string) {
	for _, m := range c.members {
		names = append(names, m.name)
	}
	return names
}

func (c *faultCluster) Leader() string {
	var term uint64
	var leader string
	for _, m := range c.members {
		if t := m.now(); t != nil && t.Leads() && t.raft.CurrentTerm() > term {
			term, leader = t.raft.CurrentTerm(), m.name
		}
	}
	return leader
}

func (c *faultCluster) Running(name string) bool {
	m := c.member(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running
}

func (c *faultCluster) Host(name string) string         { return c.member(name).host }
func (c *faultCluster) Net() *simnet.Net                { return c.net }
func (c *faultCluster) Disk(name string) *simdisk.Disk  { return c.member(name).disk }
func (c *faultCluster) Clock(name string) *faults.Clock { return c.member(name).clock }
func (c *faultCluster) addr(name string) (string, bool) {
	if m := c.member(name); m != nil {
		return m.host + ":7400", true
	}
	return "", false
}

// Kill takes network and disk away from the process at once; what is left of it is stopped beside.
func (c *faultCluster) Kill(name string, tail simdisk.Tail) {
	m := c.member(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.running {
		return
	}
	m.running = false
	c.net.Down(m.host)
	m.disk.Crash(tail)
	if m.abort != nil {
		m.abort()
	}
	m.stop()
}

// stop stops the process, if there is one. Callers hold m.mu.
func (m *faultMember) stop() {
	tier := m.tier
	m.tier = nil
	if tier == nil {
		return
	}
	stopped := make(chan struct{})
	m.stopped = stopped
	m.c.starts.Go(func() {
		defer close(stopped)
		if err := errors.Join(tier.Close(), tier.cfg.Port.Close()); err != nil {
			m.c.t.Logf("stopping %s: %v", m.name, err)
		}
	})
}

// Stop hands the leadership over and closes the member, as a planned stop does.
func (c *faultCluster) Stop(name string) {
	m := c.member(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.running {
		return
	}
	m.running = false
	tier := m.tier
	m.tier = nil
	if tier == nil {
		return
	}
	stopped := make(chan struct{})
	m.stopped = stopped
	c.starts.Go(func() {
		defer close(stopped)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if err := tier.Handover(ctx); err != nil {
			c.logger().Info("leadership transfer failed", "member", name, "err", err)
		}
		if err := errors.Join(tier.Close(), tier.cfg.Port.Close()); err != nil {
			c.t.Logf("stopping %s: %v", name, err)
		}
	})
}

// Handover hands the leadership over beside.
func (c *faultCluster) Handover(name string) {
	tier := c.member(name).now()
	if tier == nil {
		return
	}
	c.starts.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if err := tier.Handover(ctx); err != nil {
			c.logger().Info("leadership transfer failed", "member", name, "err", err)
		}
	})
}

// SetVote asks the leader, in the background, until it is done or something else is said.
func (c *faultCluster) SetVote(name string, votes bool) {
	m := c.member(name)
	m.mu.Lock()
	m.votes++
	said := m.votes
	m.mu.Unlock()
	c.starts.Go(func() {
		for {
			m.mu.Lock()
			current := m.votes == said
			m.mu.Unlock()
			if !current || c.vote(name, votes) {
				return
			}
			select {
			case <-time.After(200 * time.Millisecond):
			case <-c.over:
				return
			}
		}
	})
}

// vote tells whether the leader has done it. A leader keeps its vote: it hands over first, as in
// coord.
//
// It may take half a minute, if raft loses what it is asked.
func (c *faultCluster) vote(name string, votes bool) bool {
	c.polls.Add(1)
	defer c.polls.Add(-1)
	leader := c.Leader()
	if leader == "" {
		return false
	}
	tier := c.member(leader).now()
	if tier == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	addr, _ := c.addr(name)
	switch {
	case votes:
		return tier.Add(ctx, Server{Name: name, Address: addr, Voter: true}) == nil
	case leader == name:
		return tier.Handover(ctx) != nil // tried again, at the next one
	}
	if there, of := tier.Without(ctx, name); 2*there <= of { // nor would coord do it
		return false
	}
	return tier.Demote(name) == nil
}

// Start begins to start the member; a process that can't start is started again every second, as a
// supervisor would.
func (c *faultCluster) Start(name string) error {
	m := c.member(name)
	m.mu.Lock()
	m.running = true
	m.start++
	start, stopped := m.start, m.stopped
	m.mu.Unlock()
	c.starts.Go(func() {
		<-stopped
		for first := true; ; first = false {
			m.mu.Lock()
			current := m.running && m.start == start
			if current && first {
				c.net.Up(m.host)
			}
			m.mu.Unlock()
			if !current {
				return
			}
			tier, err := m.open()
			if err == nil {
				m.mu.Lock()
				if m.tier = tier; !m.running || m.start != start {
					m.stop() // killed meanwhile
				} else if c.onStart != nil {
					c.onStart(name, tier)
				}
				m.mu.Unlock()
				return
			}
			if first {
				c.t.Logf("%s does not start: %v", name, err)
			}
			<-time.After(time.Second)
		}
	})
	return nil
}

// processNetwork is the network of one process. Its dials fail once alive is canceled.
type processNetwork struct {
	peernet.Network
	alive context.Context
}

func (n processNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := n.alive.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.alive, cancel)()
	return n.Network.Dial(ctx, addr)
}

func (m *faultMember) open() (*Tier, error) {
	network := m.c.net.Host(m.host)
	if m.c.fastRestarts {
		alive, abort := context.WithCancel(context.Background())
		network = processNetwork{network, alive}
		m.mu.Lock()
		m.abort = abort
		m.mu.Unlock()
	}
	port, err := peernet.Open(network, m.host+":7400", peernet.Options{})
	if err != nil {
		return nil, err
	}
	cfg := Config{
		Name: m.name, Identity: [16]byte{m.host[len(m.host)-1]}, Port: port, Resolve: m.c.addr,
		Clock: m.clock.Now, firstRelease: m.c.releases.isOld(m.name),
		Logger: m.c.logger().With("member", m.name),
		Stores: func() (*Stores, error) {
			log, stable, snapshots := m.disk.Open()
			return &Stores{Log: log, Stable: stable, Snapshots: snapshots}, nil
		},
		tune: func(rc *raft.Config) {
			rc.SnapshotInterval, rc.SnapshotThreshold, rc.TrailingLogs = 5*time.Second, 200, 100
		},
	}
	m.mu.Lock()
	own := m.own
	m.mu.Unlock()
	for _, tune := range []func(*Config){m.c.tune, own} {
		if tune != nil {
			tune(&cfg)
		}
	}
	tier, err := Open(cfg)
	if err != nil {
		return nil, errors.Join(err, port.Close())
	}
	if m.c.rec != nil {
		tier.OnSessionEnd(m.c.rec.SessionEnded)
	}
	return tier, nil
}

// stop ends everything.
func (c *faultCluster) stop() {
	close(c.over)
	for _, m := range c.members {
		m.disk.Set(simdisk.Faults{})
		m.mu.Lock()
		m.running = false
		m.stop()
		m.mu.Unlock()
	}
	c.starts.Wait()
}
