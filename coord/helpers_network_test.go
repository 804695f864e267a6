package coord

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// testNetwork is a simulated network on which a test starts members of any number of clusters. The
// other cluster fixtures are built on it.
//
// Tests in package coord cannot use coordtest, because it imports coord. A new test that needs only
// the public API belongs in package coord_test, where it can.
type testNetwork struct {
	t         *testing.T
	net       *simnet.Net
	allocated int // number of addresses allocated
}

func newTestNetwork(t *testing.T, seed uint64) *testNetwork {
	return &testNetwork{t: t, net: simnet.New(seed)}
}

// Net implements nemesis.Cluster for the fixtures that embed a testNetwork.
func (w *testNetwork) Net() *simnet.Net { return w.net }

// withNetwork runs f on fake time.
func withNetwork(t *testing.T, seed uint64, f func(t *testing.T, w *testNetwork)) {
	faketime.Test(t, func(t *testing.T) {
		// memberlist does not wait for its last probe, which must time out
		t.Cleanup(func() { <-time.After(time.Minute) })
		w := newTestNetwork(t, seed)
		w.net.SetDelay(0, time.Duration(seed%7)*time.Millisecond)
		f(t, w)
	})
}

// start starts a member at ip. The join arguments are IP addresses without ports.
func (w *testNetwork) start(name, ip, dir string, expect int, join ...string) *Node {
	w.t.Helper()
	for i, a := range join {
		join[i] = a + ":7400"
	}
	return w.open(Config{
		Name: name, Dir: dir, Join: join, BootstrapExpect: expect,
		Logger: testLogger(name + "@" + ip),
	}, ip)
}

// open starts a member with the given configuration at ip.
func (w *testNetwork) open(cfg Config, ip string) *Node {
	w.t.Helper()
	n, err := w.tryOpen(cfg, ip)
	failOnError(w.t, err)
	return n
}

// tryOpen is like open, but returns the error instead of failing the test.
func (w *testNetwork) tryOpen(cfg Config, ip string) (*Node, error) {
	n, err := Open(w.t.Context(), w.place(cfg, ip))
	if err == nil {
		w.t.Cleanup(func() { n.Close() })
	}
	return n, err
}

// addNode starts a member at an unused address.
func (w *testNetwork) addNode(cfg Config) *Node {
	w.t.Helper()
	w.allocated++
	ip := fmt.Sprintf("10.1.0.%d", w.allocated)
	return openNode(w.t, w.place(cfg, ip))
}

// place returns cfg for a node at ip. A first member lists itself in Join, so that others can join.
func (w *testNetwork) place(cfg Config, ip string) Config {
	cfg.Bind, cfg.Network = ip+":7400", w.net.Host(ip)
	if len(cfg.Join) == 0 && !cfg.Standalone && (cfg.Role == "" || cfg.Role == Voter) {
		cfg.Join = []string{cfg.Bind}
	}
	return cfg
}

// startVoters starts a cluster of n voters, each with a client address, and waits until it is
// ready.
func (w *testNetwork) startVoters(n int) (ns []*Node) {
	w.t.Helper()
	var join []string
	for i := range n {
		m := w.addNode(Config{
			Name: fmt.Sprintf("m%d", i), Dir: w.t.TempDir(), Join: join,
			BootstrapExpect: n, Tick: 500 * time.Millisecond,
			ClientAddress: fmt.Sprintf("127.0.0.%d:2181", i+1),
		})
		join = append(join, m.Addr().String())
		ns = append(ns, m)
	}
	ready(w.t, ns...)
	return ns
}

// startRelease starts a member that simulates release r, or the current release if r is nil.
func (w *testNetwork) startRelease(
	r *membership.Release, name, ip, dir string, expect int, join ...string,
) (*Node, error) {
	return w.tryOpen(Config{
		Name: name, Dir: dir, Join: join, BootstrapExpect: expect,
		Logger: testLogger(name + "@" + ip), releaseOverride: r,
	}, ip)
}

// mustStartRelease is like startRelease, but fails the test on error.
func (w *testNetwork) mustStartRelease(
	r *membership.Release, name, ip, dir string, expect int, join ...string,
) *Node {
	w.t.Helper()
	n, err := w.startRelease(r, name, ip, dir, expect, join...)
	if err != nil {
		w.t.Fatal(err)
	}
	return n
}

// markCluster creates a znode that names the cluster in both the strong and the eventual tier.
func (w *testNetwork) markCluster(n *Node, cluster string) {
	w.t.Helper()
	ready(w.t, n)
	do(w.t, n.Tier(), 0, create("/of-"+cluster, tiers.Persistent))
	do(w.t, n.Tier(), 0, create("/services/of-"+cluster, tiers.Persistent))
}

// expectClusterData checks that n serves the marker znodes of the given cluster and of no other.
func (w *testNetwork) expectClusterData(n *Node, cluster string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	mark := "of-" + cluster
	for path, want := range map[string][]string{
		"/": {mark, "services", "zookeeper"}, "/services": {mark},
	} {
		v, err := n.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantChildren})
		slices.Sort(v.Children)
		if err != nil || !slices.Equal(v.Children, want) {
			w.t.Errorf("children of %s at %s of cluster %s = %v, %v, want %v",
				path, n.Name(), cluster, v.Children, err, want)
		}
	}
}

// expectRoster checks the names in the gossip roster of n.
func (w *testNetwork) expectRoster(n *Node, names ...string) {
	w.t.Helper()
	var known []string
	for _, m := range n.member().roster.Members() {
		known = append(known, m.Name)
	}
	if !slices.Equal(known, names) {
		w.t.Errorf("roster of %s = %v, want %v", n.Name(), known, names)
	}
}

// noRaftFaults stubs the methods of nemesis.Cluster that only the strong tier's schedules use.
type noRaftFaults struct{}

func (noRaftFaults) SetVote(string, bool)             {}
func (noRaftFaults) Exchange(string, bool) string     { return "" }
func (noRaftFaults) Retune(string, *rand.Rand) string { return "" }
func (noRaftFaults) Raise() string                    { return "" }
