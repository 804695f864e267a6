//go:build foreign

package faults

import (
	"sync"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/netns"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// network has one host per member, addressed by index.
type network struct {
	hosts []*netns.Host

	mu         sync.Mutex
	blackholes map[[2]int]int // reference counts of blackhole routes, by source and destination
}

func newNetwork(t *testing.T, hosts int) *network {
	t.Helper()
	bridge, err := netns.New()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { bridge.Close() })
	n := &network{blackholes: make(map[[2]int]int)}
	for range hosts {
		host, err := bridge.AddHost()
		if err != nil {
			t.Fatal(err)
		}
		n.hosts = append(n.hosts, host)
	}
	return n
}

func (n *network) namespace(i int) string { return n.hosts[i].Namespace() }
func (n *network) address(i int) string   { return n.hosts[i].Addr() }

// dialer connects from host i, which can reach its own member during any partition.
func (n *network) dialer(i int) zkclient.Dialer { return n.hosts[i].Dial }

// cut disconnects a host from the bridge, or reconnects it.
func (n *network) cut(i int, off bool) error { return n.hosts[i].SetCarrier(!off) }

// blackhole adds or removes a blackhole route from host i to host j. Calls nest.
func (n *network) blackhole(i, j int, on bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	verb, step, at := "del", -1, 0
	if on {
		verb, step, at = "add", 1, 1
	}
	pair := [2]int{i, j}
	if n.blackholes[pair] += step; n.blackholes[pair] != at {
		return nil
	}
	return n.hosts[i].Configure("route " + verb + " blackhole " + n.address(j) + "/32")
}
