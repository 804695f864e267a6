package strong

import (
	"errors"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// simNode is the name and address of a member on the simulated network.
type simNode struct{ name, ip string }

// newSimNode returns the node with the zero-based index i: m1 at 10.0.0.1, and so on.
func newSimNode(i int) simNode {
	return simNode{name: fmt.Sprintf("m%d", i+1), ip: fmt.Sprintf("10.0.0.%d", i+1)}
}

func (n simNode) node() simNode   { return n }
func (n simNode) address() string { return n.ip + ":7400" }

// simCluster is the fixture on which cluster and faultCluster are built. It owns the network, the
// addresses and the configuration. The variants add storage, and start and stop their members.
type simCluster[M interface{ node() simNode }] struct {
	t       *testing.T
	net     *simnet.Net
	members []M
	tune    func(*Config) // if not nil, adjusts the configuration at each start
}

// member returns the named member, or nil if there is none.
func (c *simCluster[M]) member(name string) (none M) {
	for _, m := range c.members {
		if m.node().name == name {
			return m
		}
	}
	return none
}

// addr implements Config.Resolve.
func (c *simCluster[M]) addr(name string) (string, bool) {
	for _, m := range c.members {
		if n := m.node(); n.name == name {
			return n.address(), true
		}
	}
	return "", false
}

// voters returns a configuration in which all members vote.
func (c *simCluster[M]) voters() (voters []Server) {
	for _, m := range c.members {
		n := m.node()
		voters = append(voters, Server{Name: n.name, Address: n.address(), Voter: true})
	}
	return voters
}

// isolate partitions m from all other members.
func (c *simCluster[M]) isolate(m M) {
	var rest []string
	for _, other := range c.members {
		if other.node() != m.node() {
			rest = append(rest, other.node().ip)
		}
	}
	c.net.Partition([]string{m.node().ip}, rest)
}

// open starts a tier at n. It adds the node's identity and port to cfg, and then applies c.tune and
// override, which may be nil. The caller must close the tier and its port.
func (c *simCluster[M]) open(
	n simNode, network peernet.Network, cfg Config, override func(*Config),
) (*Tier, error) {
	port, err := peernet.Open(network, n.address(), peernet.Options{})
	if err != nil {
		return nil, err
	}
	cfg.Name, cfg.Identity, cfg.Port, cfg.Resolve = n.name, [16]byte{n.ip[len(n.ip)-1]}, port, c.addr
	for _, tune := range []func(*Config){c.tune, override} {
		if tune != nil {
			tune(&cfg)
		}
	}
	tier, err := Open(cfg)
	if err != nil {
		return nil, errors.Join(err, cfg.Port.Close())
	}
	return tier, nil
}
