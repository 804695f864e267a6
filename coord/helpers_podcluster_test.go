package coord

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// podCluster runs members on a testNetwork as an orchestrator would: they find each other through
// DNS and can change addresses. Only its node method may be called concurrently.
type podCluster struct {
	*testNetwork
	noRaftFaults
	base  Config // the flags of every member
	names []string
	hosts map[string]string
	dirs  map[string]string
	wiped bool     // a disk was wiped since the last awaitRecovery
	nodes sync.Map // name to running *Node

	neighbours int // running
}

var _ nemesis.Orchestrator = (*podCluster)(nil)

var securityModes = []string{"plain", "key", "tls"}

// newPodCluster returns a cluster of members m0, m1 and so on, which are not started yet.
func newPodCluster(w *testNetwork, size int, security string) *podCluster {
	c := &podCluster{testNetwork: w, hosts: make(map[string]string), dirs: make(map[string]string)}
	c.base.BootstrapExpect = size
	for range size {
		c.base.Join = append(c.base.Join, c.addPod()+":7400")
	}
	if security != "plain" {
		c.base.KeyFile = filepath.Join(w.t.TempDir(), "key")
		if err := os.WriteFile(c.base.KeyFile, []byte(NewKey()), 0o600); err != nil {
			w.t.Fatal(err)
		}
	}
	if security == "tls" {
		c.base.TLS = tlsFiles(w.t, newCA(w.t), certs.Holder{Name: "strata", Member: true}, year/2)
	}
	return c
}

func (c *podCluster) addPod() string {
	name := fmt.Sprintf("m%d", len(c.names))
	c.names = append(c.names, name)
	c.dirs[name] = c.t.TempDir()
	c.Move(name, c.NewHost())
	return name
}

// node returns a running member, or nil.
func (c *podCluster) node(name string) *Node {
	v, _ := c.nodes.Load(name)
	n, _ := v.(*Node)
	return n
}

func (c *podCluster) followers() []string {
	leader := c.Leader()
	return slices.DeleteFunc(c.Members(), func(name string) bool { return name == leader })
}

func (c *podCluster) start(names ...string) {
	c.t.Helper()
	for _, name := range names {
		if err := c.Start(name); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *podCluster) kill(names ...string) {
	for _, name := range names {
		c.Kill(name, 0)
	}
}

// awaitRecovery starts all members and waits until they are the voters of one working cluster.
func (c *podCluster) awaitRecovery() {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		c.start(c.names...)
		err := c.checkHealth()
		if err == nil {
			c.t.Logf("healthy after %v", time.Since(began))
			c.wiped = false
			return
		}
		if time.Since(began) > time.Minute {
			c.t.Fatalf("cluster did not recover: %v", err)
		}
	}
}

func (c *podCluster) checkHealth() error {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	for _, name := range c.names {
		n := c.node(name)
		if n == nil {
			return fmt.Errorf("%s is not running", name)
		}
		if err := errors.Join(n.ReadyErr(), tiers.Sync(ctx, n.Tier(), "/")); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if voters := votersOf(n); !slices.Equal(voters, c.names) {
			return fmt.Errorf("%s has voters %v", name, voters)
		}
		for _, m := range n.member().roster.Members() {
			if m.State != membership.StateAlive || m.Address != c.hosts[m.Name]+":7400" {
				return fmt.Errorf("%s has stale member %+v", name, m.Member)
			}
		}
	}
	return nil
}

func (c *podCluster) Members() []string        { return slices.Clone(c.names) }
func (c *podCluster) Running(name string) bool { return c.node(name) != nil }
func (c *podCluster) Host(name string) string  { return c.hosts[name] }

func (c *podCluster) Leader() string {
	for _, name := range c.names {
		if n := c.node(name); n != nil && n.member().strong.Leads() {
			return name
		}
	}
	return ""
}

// Start leaves a wiped member stopped while its name is still taken, or while a neighbour could be
// the only cluster that responds to it. awaitRecovery retries it.
func (c *podCluster) Start(name string) error {
	if c.Running(name) {
		return nil
	}
	cfg, host := c.base, c.hosts[name]
	cfg.Name, cfg.Dir, cfg.Logger = name, c.dirs[name], testLogger(name)
	cfg.Bind, cfg.Network = host+":7400", c.Net().Host(host)
	c.Net().Up(host)
	if c.wiped && c.neighbours > 0 && !c.reachesPeer(cfg.Network) {
		return nil
	}
	n, err := Open(c.t.Context(), cfg)
	switch {
	case errors.Is(err, ErrNameTaken):
		return nil
	case err != nil:
		return err
	}
	c.t.Cleanup(func() { n.Abort() })
	c.nodes.Store(name, n)
	return nil
}

// reachesPeer reports whether a running member of the cluster can be dialed by name from network.
func (c *podCluster) reachesPeer(network peernet.Network) bool {
	return slices.ContainsFunc(c.names, func(name string) bool {
		if !c.Running(name) {
			return false
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), 100*time.Millisecond)
		defer cancel()
		conn, err := network.Dial(ctx, name+":7400")
		return err == nil && conn.Close() == nil
	})
}

func (c *podCluster) Kill(name string, _ simdisk.Tail) {
	if n, ok := c.nodes.LoadAndDelete(name); ok {
		c.Net().Down(c.hosts[name])
		n.(*Node).Abort()
	}
}

func (c *podCluster) Stop(name string) {
	if n, ok := c.nodes.LoadAndDelete(name); ok {
		n.(*Node).Close()
	}
}

func (c *podCluster) NewHost() string {
	c.allocated++
	return fmt.Sprintf("10.2.0.%d", c.allocated)
}

func (c *podCluster) Move(name, host string) {
	c.hosts[name] = host
	c.Net().SetName(name, host)
}

func (c *podCluster) Wipe(name string) bool {
	if c.wiped {
		return false
	}
	c.wiped, c.dirs[name] = true, c.t.TempDir()
	return true
}

// StartNeighbour uses this cluster's key and certificate, so only the cluster ID differs. It uses
// its own key while an empty member is undecided, because that member joins the only cluster that
// responds.
func (c *podCluster) StartNeighbour(name, host string) func() error {
	cfg := Config{Name: name, Dir: c.t.TempDir(), KeyFile: c.base.KeyFile, TLS: c.base.TLS}
	if slices.ContainsFunc(c.names, func(name string) bool {
		return c.Running(name) && c.node(name).member().affiliation.Undecided()
	}) {
		cfg.KeyFile, cfg.TLS = filepath.Join(c.t.TempDir(), "key"), Config{}.TLS
		if err := os.WriteFile(cfg.KeyFile, []byte(NewKey()), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	c.neighbours++
	n := c.open(cfg, c.NewHost())
	c.markCluster(n, "neighbour")
	n.Close()
	c.Net().Up(host)
	n = c.open(cfg, host)
	return func() error {
		c.neighbours--
		ready(c.t, n)
		c.expectClusterData(n, "neighbour")
		c.expectRoster(n, name)
		return n.Close()
	}
}

// The faults of nemesis.AnyIdentity do not use these methods.
func (c *podCluster) Disk(string) *simdisk.Disk   { return nil }
func (c *podCluster) Clock(string) *nemesis.Clock { return nil }
func (c *podCluster) Handover(string)             {}
