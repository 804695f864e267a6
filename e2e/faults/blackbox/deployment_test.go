//go:build foreign

package blackbox

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/netns"
)

type topology string

const (
	direct   topology = "direct" // ZooKeeper clients connect to members
	viaAgent topology = "agent"  // they connect to agents
	viaRelay topology = "relay"  // all agents connect to relays
	auto     topology = "auto"   // the servers are instances with Role Auto
	mixed    topology = "mixed"  // some members and one Go client run the previous release
)

var topologies = []topology{mixed, direct, viaAgent, viaRelay, auto}

// layout is the configuration of a deployment. It depends only on the seed and the topology.
type layout struct {
	seed        uint64
	topology    topology
	size        int // number of servers
	tls, acls   bool
	dns         bool // configurations name servers instead of listing addresses
	manyWatches bool // one session watches thousands of values in the first round
}

func newLayout(seed uint64, chosen topology) layout {
	rng := rand.New(rand.NewPCG(seed, 0))
	l := layout{
		seed:        seed,
		topology:    cmp.Or(chosen, topologies[seed%uint64(len(topologies))]),
		size:        pick(rng, 3, 5),
		tls:         rng.IntN(2) == 0,
		acls:        rng.IntN(2) == 0,
		dns:         rng.IntN(2) == 0,
		manyWatches: rng.IntN(5) == 4,
	}
	switch l.topology {
	case viaRelay:
		l.tls = true // A relay refuses to listen on a routable address without TLS.
	case auto:
		l.size += 2
	}
	return l
}

// deployment is the hosts of one run. Its fields are immutable after deploy returns.
type deployment struct {
	layout
	dir      string
	programs *programs
	network  *netns.Network
	resolver *resolver

	nodes     []*node // all of the following
	servers   []*node // members, or instances with Role Auto
	spares    []*node // members that run only during a scale-up
	neighbour *node   // holds the unused server address, and can run a second cluster there
	relays    []*node
	agents    []*node
	clients   []*node // drivers that run the workloads
	observer  *node   // Go driver without a cache, for setup and reference reads

	join []string // the servers' initial addresses, or their names
}

// deploy creates the hosts, with all nodes stopped.
func deploy(t *testing.T, l layout, p *programs, dir string) *deployment {
	network, err := netns.New()
	if err != nil {
		t.Fatal(err)
	}
	d := &deployment{layout: l, dir: dir, programs: p, network: network}
	ctx, cancel := context.WithCancel(context.Background())
	var supervisors sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		supervisors.Wait()
		if err := network.Close(); err != nil {
			t.Error(err)
		}
	})
	d.addServers(t)
	d.addClients(t)
	d.resolver = startResolver(t, d.observer.host, d.nodes)
	mustRun(t, dir, d.caCommand()...)
	for _, n := range d.nodes {
		if err := n.host.SetResolver(d.observer.host); err != nil {
			t.Fatal(err)
		}
		supervisors.Go(func() {
			if err := n.supervise(ctx); err != nil {
				t.Errorf("start %s: %v", n, err)
			}
		})
	}
	return d
}

func (d *deployment) add(t *testing.T, role string, count int, argv func(*node) []string) []*node {
	nodes := make([]*node, count)
	for i := range nodes {
		host, err := d.network.AddHost()
		if err != nil {
			t.Fatal(err)
		}
		name := fmt.Sprint(role, i+1)
		nodes[i] = &node{
			name: name, host: host, dir: filepath.Join(d.dir, name), argv: argv, stops: 1,
		}
	}
	d.nodes = append(d.nodes, nodes...)
	return nodes
}

func (d *deployment) addServers(t *testing.T) {
	if d.topology == auto {
		d.servers = d.add(t, "instance", d.size, d.instanceCommand)
	} else {
		d.servers = d.add(t, "member", d.size, d.memberCommand)
		d.spares = d.add(t, "spare", 2, d.memberCommand)
	}
	d.neighbour = d.add(t, "neighbour", 1, d.memberCommand)[0]
	d.neighbour.standalone.Store(true)
	d.join = addresses(d.servers, peerPort)
	for i, n := range d.servers {
		n.embedded = d.topology == auto
		n.previous.Store(d.topology == mixed && i%2 == 1)
		if d.dns {
			d.join[i] = n.name + domain + peerPort
		}
	}
}

func (d *deployment) addClients(t *testing.T) {
	d.observer = d.add(t, "observer", 1, d.goCommand)[0]
	kazoo, curator := d.add(t, "kazoo", 2, d.kazooCommand), d.add(t, "curator", 1, d.curatorCommand)
	native := d.servers
	if d.topology != auto {
		native = d.add(t, "go", 2, d.goCommand)
		native[1].previous.Store(d.topology == mixed)
	}
	d.clients = slices.Concat(kazoo, curator, native)
	if d.topology == viaRelay {
		d.relays = d.add(t, "relay", 2, d.agentCommand)
	}
	// Members can move to the neighbour's address. The second cluster has no client port.
	members := append(slices.Clone(d.servers), d.neighbour)
	if d.topology == direct {
		kazoo[0].targets, kazoo[1].targets, curator[0].targets = members, members, members
		return
	}
	d.agents = d.add(t, "agent", 2, d.agentCommand)
	kazoo[0].targets, kazoo[1].targets, curator[0].targets = d.agents[:1], d.agents[1:], d.agents
}

// edges returns the nodes other than servers that open connections to servers or relays.
func (d *deployment) edges() []*node {
	clients := filter(d.clients, func(n *node) bool {
		return !n.embedded && (n.targets == nil || d.topology == direct)
	})
	return slices.Concat(d.relays, d.agents, clients)
}

func addresses(nodes []*node, port string) []string {
	addrs := make([]string, len(nodes))
	for i, n := range nodes {
		addrs[i] = n.host.Addr() + port
	}
	return addrs
}
