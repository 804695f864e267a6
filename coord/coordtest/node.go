package coordtest

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
)

// client is a *coord.Node or an *agent.Agent.
type client interface {
	Tier() tiers.Tier
	ReadyErr() error
	Close() error
}

type state string

const (
	starting state = "starting"
	running  state = "running"
	crashing state = "crashing"
	crashed  state = "crashed"
	wiping   state = "being wiped"
)

// node is a machine and the member or agent that runs on it. The goroutine that sets the state to
// starting or crashing completes the transition without holding Cluster.mu, because waiting for a
// mutex would stop fake time.
type node struct {
	index   int
	machine *clustertest.Machine
	open    func(context.Context) (client, error)
	config  *coord.Config // nil for a node from AddAgent
	wiped   bool          // Wipe has been called

	// Cluster.mu guards the fields below.
	state   state
	paused  bool
	process *process                // nil while the node is crashed or starting
	apps    []func(context.Context) // the functions passed to Go
}

// process is one run of a node, from a start to the next crash.
type process struct {
	client client
	ctx    context.Context // the context of the applications
	cancel context.CancelFunc
	apps   sync.WaitGroup
}

func (p *process) run(app func(context.Context)) { p.apps.Go(func() { app(p.ctx) }) }

// Go runs app in a new goroutine, as the application on node i. A crash of the node cancels ctx and
// waits for app to return, and each restart calls app again. Until app returns, it may call
// [Cluster.Node] or [Cluster.Agent] for node i. The end of the test stops app like a crash.
func (c *Cluster) Go(i int, app func(ctx context.Context)) {
	c.t.Helper()
	n := c.node("Go", i)
	c.mu.Lock()
	defer c.mu.Unlock()
	n.apps = append(n.apps, app)
	if n.state == running {
		n.process.run(app)
	}
}

// Crash stops node i as a power failure would. Its connections are reset, and its sessions remain
// in the cluster until they time out. Data that it has synced to disk survives.
func (c *Cluster) Crash(i int) {
	c.t.Helper()
	n := c.transition("Crash", i, running, crashing)
	c.logf("crash node %d", i)
	n.machine.PowerOff()
	c.stop(n)
}

// Restart starts the crashed node i with its previous data and configuration. For a member, it does
// not wait for a quorum; see [Cluster.WaitReady]. For an agent, it waits like agent.Open.
func (c *Cluster) Restart(i int) {
	c.t.Helper()
	n := c.transition("Restart", i, crashed, starting)
	c.logf("restart node %d", i)
	c.start("Restart", n)
}

// transition changes the state of node i, or fails the test if the node is not in state from.
func (c *Cluster) transition(op string, i int, from, to state) *node {
	c.t.Helper()
	n := c.node(op, i)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n.state != from {
		c.t.Fatalf("coordtest: %s: node %d is %s, but must be %s", op, i, n.state, from)
	}
	n.state = to
	return n
}

// start opens the member or agent on node n, and runs the applications that were registered for it
// with Cluster.Go.
func (c *Cluster) start(op string, n *node) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	n.machine.PowerOn()
	p := new(process)
	var err error
	c.withLabel(func() { p.client, err = n.open(ctx) })
	if err != nil {
		c.t.Fatalf("coordtest: %s: start node %d: %v", op, n.index, err)
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	c.mu.Lock()
	defer c.mu.Unlock()
	n.state, n.process = running, p
	for _, app := range n.apps {
		p.run(app)
	}
}

// stop completes the crash of node n: it stops the member or agent, and waits for the node's
// applications to return. The simulated machine must already be powered off.
func (c *Cluster) stop(n *node) {
	c.t.Helper()
	p := n.process
	p.cancel()
	stop := p.client.Close
	if member, ok := p.client.(*coord.Node); ok {
		stop = member.Abort
	}
	// Abort attempts no handover, but repeats the result of a Close that the test has called.
	if err := stop(); err != nil && !errors.Is(err, coord.ErrHandoverFailed) {
		c.t.Errorf("coordtest: stop node %d: %v", n.index, err)
	}
	returned := make(chan struct{})
	go func() { // outlives the call only if the test fails
		p.apps.Wait()
		close(returned)
	}()
	select {
	case <-returned:
	case <-time.After(waitTimeout):
		c.t.Errorf("coordtest: a function passed to Go for node %d is still running %v after its context was canceled", n.index, waitTimeout)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n.state, n.process, n.paused = crashed, nil, false
	c.net.Thaw(n.machine.IP)
}

// runningClients returns the clients by index, with nil for each node that is crashed or paused.
func (c *Cluster) runningClients() []client {
	c.mu.Lock()
	defer c.mu.Unlock()
	clients := make([]client, len(c.nodes))
	for i, n := range c.nodes {
		if n.state == running && !n.paused {
			clients[i] = n.process.client
		}
	}
	return clients
}
