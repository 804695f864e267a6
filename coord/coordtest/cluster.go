package coordtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/ramdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

const (
	maxMembers = 64
	peerPort   = "7400"
	// waitTimeout limits every wait, so that a test fails with a reason instead of hanging.
	waitTimeout = time.Minute
	// The default latency is not zero, so that a loop of requests lets fake time advance.
	defaultMinLatency, defaultMaxLatency = 100 * time.Microsecond, 500 * time.Microsecond

	seedVariable = "COORDTEST_SEED"
)

// Cluster is a running cluster. Its methods are safe for concurrent use.
type Cluster struct {
	t         testing.TB
	seed      uint64
	net       *simnet.Net
	dir       string                     // holds the members' data directories
	configure []func(int, *coord.Config) // the Configure options
	created   time.Time

	mu      sync.Mutex // guards the fields below, and the mutable fields of each node
	nodes   []*node
	members []string // the members' peer addresses
	// separated lists the nodes that have been named in a partition since the last Heal.
	separated  []int
	cut        bool // Cut has been called since the last Heal
	minLatency time.Duration
	maxLatency time.Duration
	schedule   *rand.Rand // the source of RandomFaults
	closed     bool
}

// NewCluster starts a cluster of 1 to 64 members, with indexes from 0, and waits until all of them
// are ready. The cluster is stopped when the test ends. In a synctest bubble, pass the bubble's t.
func NewCluster(t testing.TB, members int, opts ...Option) *Cluster {
	t.Helper()
	if members < 1 || members > maxMembers {
		t.Fatalf("coordtest: NewCluster: %d members: want 1 to %d", members, maxMembers)
	}
	o := options{seed: rand.Uint64()}
	for _, opt := range opts {
		opt(&o)
	}
	var err error
	if text := os.Getenv(seedVariable); text != "" {
		if o.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("coordtest: %s is %q: want a non-negative integer", seedVariable, text)
		}
	}
	c := &Cluster{
		t: t, seed: o.seed, net: simnet.New(o.seed), created: time.Now(), configure: o.configure,
		schedule:   rand.New(rand.NewPCG(o.seed, 0)),
		minLatency: defaultMinLatency, maxLatency: defaultMaxLatency,
	}
	c.net.SetDelay(c.minLatency, c.maxLatency)
	if c.dir, err = os.MkdirTemp(ramdisk.Dir(), "coordtest"); err != nil {
		t.Fatalf("coordtest: create the data directories: %v", err)
	}
	t.Cleanup(c.close)
	for _, n := range c.addFounders(members) {
		c.start("NewCluster", n)
	}
	c.WaitReady()
	return c
}

// addNode adds a node that is about to start. If the network is partitioned, the new node is on the
// side of the nodes that no call to Partition or Isolate has listed.
func (c *Cluster) addNode() *node {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := len(c.nodes)
	ip := fmt.Sprintf("10.0.%d.%d", i/250, i%250+1)
	n := &node{index: i, machine: clustertest.NewMachine(c.net, ip), state: starting}
	c.net.Partition([]string{ip}, c.hosts(c.separated))
	c.nodes = append(c.nodes, n)
	return n
}

// AddAgent starts an agent, waits until a member serves it, and returns its index. The functions
// may adjust the agent's configuration, except for Network.
func (c *Cluster) AddAgent(configure ...func(*agent.Config)) int {
	c.t.Helper()
	n := c.addNode()
	cfg := agent.Config{Members: c.memberAddresses(), Network: n.machine}
	for _, f := range configure {
		f(&cfg)
	}
	if cfg.Network != n.machine {
		c.t.Fatalf("coordtest: AddAgent: the configuration must not change Network")
	}
	n.open = func(ctx context.Context) (client, error) { return agent.Open(ctx, cfg) }
	c.start("AddAgent", n)
	return n.index
}

// Node returns member i, which must not be crashed. A restart replaces the Node.
func (c *Cluster) Node(i int) *coord.Node {
	c.t.Helper()
	n, ok := c.client("Node", i).(*coord.Node)
	if !ok {
		c.t.Fatalf("coordtest: Node: node %d is an agent: call Agent instead", i)
	}
	return n
}

// Agent returns the agent with the index that [Cluster.AddAgent] returned. It must not be crashed.
// A restart replaces the Agent.
func (c *Cluster) Agent(i int) *agent.Agent {
	c.t.Helper()
	a, ok := c.client("Agent", i).(*agent.Agent)
	if !ok {
		c.t.Fatalf("coordtest: Agent: node %d is a member: call Node, or pass the result of AddAgent", i)
	}
	return a
}

// Network is a node's interface to the simulated network. An application's own connections that
// use it are subject to the same partitions, crashes and latency as the node. Addresses have the
// form "host:port"; see [Cluster.Host]. Listen also accepts a wildcard host, as in ":8080". Members
// occupy port 7400.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Network returns the network interface of node i. It stays valid across restarts.
func (c *Cluster) Network(i int) Network {
	c.t.Helper()
	return c.node("Network", i).machine
}

// Host returns the IP address of node i on the simulated network.
func (c *Cluster) Host(i int) string {
	c.t.Helper()
	return c.node("Host", i).machine.IP
}

// node returns node i, or fails the test on behalf of the method op.
func (c *Cluster) node(op string, i int) *node {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		c.t.Fatalf("coordtest: %s: the cluster has stopped, because its test has ended", op)
	}
	if i < 0 || i >= len(c.nodes) {
		c.t.Fatalf("coordtest: %s: there is no node %d: want 0 to %d", op, i, len(c.nodes)-1)
	}
	return c.nodes[i]
}

// client returns the member or agent that runs on node i, or fails the test.
func (c *Cluster) client(op string, i int) client {
	c.t.Helper()
	n := c.node(op, i)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n.process == nil {
		c.t.Fatalf("coordtest: %s: node %d is crashed: call Restart first, or run the application with Go, which follows crashes and restarts", op, i)
	}
	return n.process.client
}

// hosts returns the IP addresses of the given nodes. The caller holds c.mu.
func (c *Cluster) hosts(indexes []int) (ips []string) {
	for _, i := range indexes {
		ips = append(ips, c.nodes[i].machine.IP)
	}
	return ips
}

// logf records an event in the test's log, with the time since the cluster was created.
func (c *Cluster) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("coordtest: %v: %s", time.Since(c.created).Round(time.Millisecond),
		fmt.Sprintf(format, args...))
}
