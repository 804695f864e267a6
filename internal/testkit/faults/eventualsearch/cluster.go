package eventualsearch

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faults/searchcluster"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// cluster runs the nodes of a seed. Unlike with package coordtest, a crash loses the unflushed end
// of the eventual tier's journal, nodes can stop gracefully or leave, they start in the background,
// and members can be standalone tiers.
type cluster struct {
	scenario
	t         testing.TB
	rand      *rand.Rand
	checked   *longtest.Coverage
	internals Internals
	net       *simnet.Net
	dir       string
	events    *eventLog

	nodes   []*node // excludes the removed ones
	added   int     // the number of nodes that have ever been added
	numbers uint32  // the last member number that a standalone tier has received
	// whileWaiting is called every second while the test's goroutine waits for a node.
	whileWaiting func()
}

// node is a machine that runs a member, an agent or an instance of a fleet.
type node struct {
	name, dir string
	machine   *machine
	role      coord.Role
	founder   bool
	join      []string
	offset    time.Duration // of the wall clock
	number    uint32        // of a standalone tier

	process  *process      // nil while the node is down, starting or stopping
	starting chan *process // non-nil while the node is starting; receives nil if that fails
}

// process is one run of a node.
type process struct {
	tier     tiers.Tier        // the application's tree
	replica  func() tiers.Tier // see node.replica
	sessions tiers.Sessions    // nil for a standalone tier

	// Exactly one of these is set.
	node       *coord.Node
	agent      *agent.Agent
	standalone *eventual.Tier

	port *peernet.Port // of the standalone tier
}

// quorumLost reports whether the process is a node or an agent that reaches no quorum.
func (p *process) quorumLost() bool {
	return p.node != nil && p.node.QuorumLost() || p.agent != nil && p.agent.QuorumLost()
}

// close stops the process gracefully.
func (p *process) close() error {
	if p.node != nil {
		return p.node.Close()
	}
	if p.standalone != nil {
		return errors.Join(p.standalone.Leave(context.Background()), p.abort())
	}
	return p.agent.Close()
}

// abort stops the process without notifying the others.
func (p *process) abort() error {
	if p.node != nil {
		return p.node.Abort()
	}
	if p.standalone != nil {
		return errors.Join(p.standalone.Close(), p.port.Close())
	}
	return p.agent.Close()
}

func (n *node) String() string { return n.name }

func (n *node) address() string { return n.machine.IP + ":7400" }

// replica returns the tree of the node's own member, or nil unless it is running and serving.
func (n *node) replica() tiers.Tier {
	if n.process == nil {
		return nil
	}
	return n.process.replica()
}

func (n *node) isMember() bool { return n.replica() != nil }

// tier returns the replica of the running node n, or else the tree that its application uses.
func (n *node) tier() tiers.Tier {
	if replica := n.replica(); replica != nil {
		return replica
	}
	return n.process.tier
}

// eventualDir returns the directory of the node's eventual tier.
func (n *node) eventualDir() string {
	if n.role == coord.Auto {
		return filepath.Join(n.dir, "member", "eventual")
	}
	return filepath.Join(n.dir, "eventual")
}

func (n *node) journalFile() string { return filepath.Join(n.eventualDir(), journalName) }

func newCluster(t testing.TB, seed uint64, checked *longtest.Coverage, internals Internals) *cluster {
	r := rand.New(rand.NewPCG(seed, 0))
	c := &cluster{
		scenario: newScenario(seed, r), t: t, rand: r, checked: checked, internals: internals,
		net: simnet.New(seed), dir: t.TempDir(), events: newEventLog(t, checked),
	}
	t.Logf("seed %d simulates a %v", seed, c.scenario)
	c.net.SetDelay(100*time.Microsecond, 500*time.Microsecond)
	t.Cleanup(func() {
		c.whileWaiting = func() {}
		for _, n := range c.nodes {
			c.crash(n)
		}
		<-time.After(time.Minute) // memberlist's probes end on their own timers
	})
	return c
}

func (c *cluster) logf(format string, args ...any) { c.events.printf(format, args...) }

// must ends the test if the search itself has failed.
func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// tapLinks limits the rate of all connections, and counts the mechanisms of the eventual tier in
// their traffic. It calls onPage with the two hosts of a sync when one of them sends a page.
func (c *cluster) tapLinks(onPage func(hosts [2]string)) {
	c.net.SetTaps(func(dialer, listener string) simnet.Tap {
		stream := wiretap.New(func(subject string, n int) {
			if subject == wiretap.SyncPages {
				onPage([2]string{dialer, listener})
			}
			if subject == wiretap.SyncPages || subject == wiretap.RunSummaries {
				c.checked.Add(subject, n)
			}
		}).NewStream(dialer, listener)

		var requestsSent, repliesSent time.Time // when each direction becomes idle
		return func(data []byte, reply bool) time.Duration {
			if _, err := stream.Observe(data, reply); err != nil {
				c.t.Error(err)
			}
			sent := &requestsSent
			if reply {
				sent = &repliesSent
			}
			transfer := time.Duration(len(data)) * time.Second / time.Duration(c.rate)
			delay := max(0, time.Until(*sent)) + transfer
			*sent = time.Now().Add(delay)
			return delay
		}
	})
}

// addMember defines a member or an instance, but does not start it. The prefix of its name
// determines where its records come in a sync.
func (c *cluster) addMember(prefix string) *node {
	c.added++
	c.numbers++
	n := &node{
		name: fmt.Sprint(prefix, c.added), join: c.addresses(), number: c.numbers,
		machine: &machine{Machine: clustertest.NewMachine(c.net, fmt.Sprint("10.0.0.", c.added))},
		offset:  time.Duration(c.rand.Int64N(int64(2*c.skew+1))) - c.skew,
	}
	n.dir = filepath.Join(c.dir, n.name)
	if c.deployment == Fleet {
		n.role = coord.Auto
	}
	c.nodes = append(c.nodes, n)
	return n
}

// remove forgets a node that is down.
func (c *cluster) remove(n *node) {
	c.logf("remove %s", n)
	c.nodes = slices.DeleteFunc(c.nodes, func(other *node) bool { return other == n })
	c.must(os.RemoveAll(n.dir))
}

// servers returns the nodes that are members or can become members, even if they are down.
func (c *cluster) servers() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.role == coord.Agent })
}

// members returns the running nodes that serve their own replica.
func (c *cluster) members() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.isMember() })
}

// anyMember returns a running member or, if there is none, another server.
func (c *cluster) anyMember() *node {
	if members := c.members(); len(members) > 0 {
		return pick(c.rand, members...)
	}
	return pick(c.rand, c.servers()...)
}

func (c *cluster) addresses() (all []string) {
	for _, n := range c.servers() {
		all = append(all, n.address())
	}
	return all
}

// start starts n in the background, unless it is running or starting.
func (c *cluster) start(n *node) {
	if n.process != nil || n.starting != nil {
		return
	}
	c.logf("start %s", n)
	n.machine.PowerOn()
	started := make(chan *process, 1)
	n.starting = started
	go func() {
		p, err := c.open(n)
		if err != nil {
			c.logf("%s failed to start: %v", n, err)
		} else if n.role == coord.Voter { // an agent's cache may revert after a failover
			if err := p.tier.AddWatch(root, tiers.ScopeRecursive, c.events.watcher(n)); err != nil {
				c.t.Errorf("watch %s at %s: %v", root, n, err)
			}
		}
		started <- p
	}()
}

func (c *cluster) startAll() {
	for _, n := range c.nodes {
		c.start(n)
	}
}

func (c *cluster) open(n *node) (*process, error) {
	offset := n.offset
	adjust := func(g *eventual.Config) {
		g.TombstoneAge = c.retention
		g.ReapInterval = reapInterval
		g.Clock = func() time.Time { return time.Now().Add(offset) }
		g.Logger = c.events.logger(n)
	}
	if c.deployment == Standalone {
		return c.openStandalone(n, adjust)
	}

	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if n.role == coord.Agent {
		a, err := agent.Open(ctx, agent.Config{Members: n.join, Network: n.machine, Mirror: []string{root}})
		if err != nil {
			return nil, err
		}
		replica := func() tiers.Tier { return nil }
		return &process{tier: a.Tier(), replica: replica, sessions: a.Sessions(), agent: a}, nil
	}

	cfg := coord.Config{
		Name: n.name, Role: n.role, Dir: n.dir, Bind: n.address(), Join: n.join, Network: n.machine,
		Logger: searchcluster.CountSuspensions(c.events.logger(n), c.checked),
	}
	if n.founder {
		cfg.BootstrapExpect = c.founders
	}
	c.internals.TuneEventual(&cfg, adjust)
	opened, err := coord.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	replica := func() tiers.Tier { return c.internals.MemberTier(opened) }
	return &process{tier: opened.Tier(), replica: replica, sessions: opened.Sessions(), node: opened}, nil
}

func (c *cluster) openStandalone(n *node, adjust func(*eventual.Config)) (*process, error) {
	port, err := peernet.Open(n.machine, n.address(), peernet.Options{})
	if err != nil {
		return nil, err
	}
	number := n.number
	cfg := eventual.Config{
		Name: n.name, Port: port, Seeds: n.join, Mounts: []string{root}, Dir: n.eventualDir(),
		Number: func() (uint32, bool) { return number, true },
		// At the default intervals, idle syncs and probes would take most of the CPU time.
		SyncInterval: 4 * time.Second, ProbeInterval: time.Second,
	}
	adjust(&cfg)
	tier, err := eventual.Open(cfg)
	if err != nil {
		return nil, errors.Join(err, port.Close())
	}
	var tree tiers.Tier = tier
	if c.internals.flaw != nil {
		tree = c.internals.flaw(tier)
	}
	replica := func() tiers.Tier { return tree }
	return &process{tier: tree, replica: replica, standalone: tier, port: port}, nil
}

// collectStarted records the processes of the nodes that have finished starting.
func (c *cluster) collectStarted() {
	for _, n := range c.nodes {
		select {
		case n.process = <-n.starting:
			n.starting = nil
		default:
		}
	}
}

// awaitStart waits until n is either running or down.
func (c *cluster) awaitStart(n *node) {
	if n.starting != nil {
		var p *process
		c.wait(func() { p = <-n.starting })
		n.process = p
		n.starting = nil
	}
}

// wait calls f, and keeps the clients' sessions alive until it returns.
func (c *cluster) wait(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for {
		select {
		case <-done:
			return
		case <-time.After(time.Second):
			c.whileWaiting()
		}
	}
}

// readyErr returns an error unless all nodes are running and reach a quorum.
func (c *cluster) readyErr() error {
	for _, n := range c.nodes {
		if n.process == nil {
			return fmt.Errorf("%s has not started", n)
		}
		var err error
		if p := n.process; p.node != nil {
			err = p.node.QuorumErr()
		} else if p.agent != nil {
			err = p.agent.ReadyErr()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
	}
	return nil
}

// crash cuts the power of n. Ending its process flushes the eventual tier's journal, so crash then
// restores that tier's files.
func (c *cluster) crash(n *node) {
	c.awaitStart(n)
	if n.process == nil {
		return
	}
	c.logf("crash %s", n)
	n.machine.PowerOff()
	synctest.Wait()
	paths, err := filepath.Glob(filepath.Join(n.eventualDir(), "*"))
	c.must(err)
	files := make(map[string][]byte)
	for _, path := range paths {
		content, err := os.ReadFile(path)
		c.must(err)
		files[path] = n.machine.afterPowerLoss(path, content)
	}

	n.machine.repairDisk()
	_ = c.end(n, (*process).abort) // a node without power cannot end cleanly
	for path, content := range files {
		c.must(os.WriteFile(path, content, 0o600))
	}
}

// stop shuts n down gracefully, and returns the result.
func (c *cluster) stop(n *node) error {
	c.awaitStart(n)
	if n.process == nil {
		return fmt.Errorf("stop %s: it is not running", n)
	}
	c.logf("stop %s", n)
	return c.end(n, (*process).close)
}

// end ends the process of n by calling f, and turns the machine off.
func (c *cluster) end(n *node, f func(*process) error) (err error) {
	p := n.process
	n.process = nil
	c.wait(func() { err = f(p) })
	if err != nil {
		c.logf("%s ended with: %v", n, err)
	}
	c.events.setBehind(n.name, false)
	n.machine.PowerOff()
	c.net.Thaw(n.machine.IP)
	return err
}

// restart stops n gracefully, and waits until it has started again.
func (c *cluster) restart(n *node) {
	_ = c.stop(n) // n keeps its directory
	c.start(n)
	c.awaitStart(n)
}

// partition blocks the traffic between the groups.
func (c *cluster) partition(groups ...[]*node) {
	c.logf("partition %v", groups)
	hosts := make([][]string, len(groups))
	for i, group := range groups {
		for _, n := range group {
			hosts[i] = append(hosts[i], n.machine.IP)
		}
	}
	c.net.Partition(hosts...)
}

// isolate partitions a group from all other nodes.
func (c *cluster) isolate(group ...*node) {
	inGroup := func(n *node) bool { return slices.Contains(group, n) }
	c.partition(group, slices.DeleteFunc(slices.Clone(c.nodes), inGroup))
}
