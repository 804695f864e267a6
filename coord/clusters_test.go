package coord

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// world is a simulated network with members of several clusters.
type world struct {
	t       *testing.T
	network *simnet.Net
	hosts   int // that node has given away
}

// inWorld runs f on fake time.
func inWorld(t *testing.T, seed uint64, f func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(
			func() { <-time.After(time.Minute) },
		) // memberlist does not wait for its last probe, which ends by its timeout
		w := &world{t: t, network: simnet.New(seed)}
		w.network.SetDelay(0, time.Duration(seed%7)*time.Millisecond)
		f(t, w)
	})
}

// start starts a member at an IP address.
func (w *world) start(name, ip, dir string, expect int, join ...string) *Node {
	w.t.Helper()
	for i, a := range join {
		join[i] = a + ":7400"
	}
	return w.open(
		Config{
			Name:            name,
			Dir:             dir,
			Join:            join,
			BootstrapExpect: expect,
			Logger:          testLogger(name + "@" + ip),
		},
		ip,
	)
}

// open starts a member at an IP address.
func (w *world) open(cfg Config, ip string) *Node {
	w.t.Helper()
	cfg.Bind, cfg.Network = ip+":7400", w.network.Host(ip)
	n, err := Open(w.t.Context(), cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { n.Close() })
	return n
}

// node starts a member at an address that nobody had.
func (w *world) node(cfg Config) *Node {
	w.t.Helper()
	w.hosts++
	ip := fmt.Sprintf("10.1.0.%d", w.hosts)
	cfg.Bind, cfg.Network = ip+":7400", w.network.Host(ip)
	return openNode(w.t, cfg)
}

// mark writes something into each tier that tells the cluster.
func (w *world) mark(n *Node, cluster string) {
	w.t.Helper()
	ready(w.t, n)
	do(w.t, n.Tier(), 0, create("/of-"+cluster, tiers.Persistent))
	do(w.t, n.Tier(), 0, create("/services/of-"+cluster, tiers.Persistent))
}

// isOf checks that a member serves the data of its cluster, and nothing of others.
func (w *world) isOf(n *Node, cluster string) {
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
			w.t.Errorf(
				"%s of cluster %s has in %s: %v, %v; want %v",
				n.Name(),
				cluster,
				path,
				v.Children,
				err,
				want,
			)
		}
	}
}

// knows checks whom a member knows.
func (w *world) knows(n *Node, names ...string) {
	w.t.Helper()
	var known []string
	for _, m := range n.member().roster.Members() {
		known = append(known, m.Name)
	}
	if !slices.Equal(known, names) {
		w.t.Errorf("%s knows %v, want %v", n.Name(), known, names)
	}
}

// Two members, each a cluster with data of its own; the second starts again, and is told to join
// the first. Whatever it remembers, both keep what they have.
func TestClustersNeverMerge(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, seed, func(t *testing.T, w *world) {
				dir := t.TempDir()
				first, second := w.start(
					"first",
					"10.0.0.1",
					t.TempDir(),
					0,
				), w.start(
					"second",
					"10.0.0.2",
					dir,
					0,
				)
				w.mark(first, "a")
				w.mark(second, "b")
				end := second.Close
				if seed%2 == 0 {
					end = second.Abort
				}
				if err := end(); err != nil {
					t.Fatal(err)
				}
				if seed%3 == 0 { // as a release leaves it that had no such file
					if err := os.Remove(filepath.Join(dir, datadir.ClusterFile)); err != nil {
						t.Fatal(err)
					}
				}
				if seed%4 == 0 { // it starts without the majority of one that it is
					w.network.SetDelay(0, 300*time.Millisecond)
				}
				second = w.start("second", "10.0.0.2", dir, 0, "10.0.0.1")
				time.Sleep(time.Duration(seed) * time.Second / 2)
				w.network.SetDelay(0, 0)
				time.Sleep(5 * time.Second)
				w.isOf(first, "a")
				w.isOf(second, "b")
				w.knows(first, "first")
				w.knows(second, "second")
				if said := second.member().greeter.Notices.List(true); len(said) != 1 ||
					!strings.Contains(said[0], "another cluster") {
					t.Errorf("the second says %q", said)
				}
			})
		})
	}
}

// A member of another cluster starts where a member was, under its name: nobody takes it for that
// one.
func TestAddressIsUsedAgain(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, seed, func(t *testing.T, w *world) {
				ips := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
				var ns []*Node
				for i, ip := range ips {
					ns = append(
						ns,
						w.start(fmt.Sprintf("m%d", i), ip, t.TempDir(), 3, slices.Clone(ips)...),
					)
				}
				ready(t, ns...)
				w.mark(ns[0], "a")
				dir := t.TempDir()
				other := w.start("m2", "10.0.0.9", dir, 0)
				w.mark(other, "b")
				if err := other.Close(); err != nil {
					t.Fatal(err)
				}
				if err := ns[2].Abort(); err != nil {
					t.Fatal(err)
				}
				other = w.start("m2", ips[2], dir, 0)
				time.Sleep(time.Minute)
				w.isOf(other, "b")
				w.knows(other, "m2")
				for _, n := range ns[:2] {
					w.isOf(n, "a")
					w.knows(n, "m0", "m1", "m2") // its own
				}
			})
		})
	}
}

// A new member whose Join addresses belong to two clusters joins neither.
func TestNewMemberBetweenClusters(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, seed, func(t *testing.T, w *world) {
				a, b := w.start(
					"a",
					"10.0.0.1",
					t.TempDir(),
					0,
				), w.start(
					"b",
					"10.0.0.2",
					t.TempDir(),
					0,
				)
				w.mark(a, "a")
				w.mark(b, "b")
				between := w.start("new", "10.0.0.3", t.TempDir(), 0, "10.0.0.1", "10.0.0.2")
				assertNoBootstrap(t, membership.ErrJoinConflict.Error(), between)
				w.isOf(a, "a")
				w.isOf(b, "b")
				w.knows(a, "a")
				w.knows(b, "b")
				w.knows(between, "new")
			})
		})
	}
}

// Two clusters of three whose members have the same names, and are all told of all addresses when
// they start again.
func TestClustersOfOneNaming(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, seed, func(t *testing.T, w *world) {
				names, all := []string{"one", "three", "two"}, []string{}
				var ns []*Node
				dirs := make([]string, 6)
				for i := range dirs {
					dirs[i] = t.TempDir()
					all = append(all, fmt.Sprintf("10.0.0.%d", i+1))
				}
				for i, dir := range dirs {
					ns = append(
						ns,
						w.start(names[i%3], all[i], dir, 3, slices.Clone(all[i/3*3:i/3*3+3])...),
					)
				}
				w.mark(ns[0], "a")
				w.mark(ns[3], "b")
				ready(t, ns...)
				dice := rand.New(rand.NewPCG(seed, 1))
				for _, i := range append(dice.Perm(6), dice.Perm(6)...) {
					if err := ns[i].Close(); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Duration(dice.IntN(5000)) * time.Millisecond)
					ns[i] = w.start(names[i%3], all[i], dirs[i], 3, slices.Clone(all)...)
					ready(t, ns[i])
				}
				time.Sleep(30 * time.Second)
				for i, n := range ns {
					w.isOf(n, string("ab"[i/3]))
					w.knows(n, names...)
					for _, m := range n.member().roster.Members() {
						if slices.Index(all, strings.TrimSuffix(m.Address, ":7400"))/3 != i/3 ||
							m.State != membership.StateAlive {
							t.Errorf("%s at %s sees %+v", n.Name(), all[i], m.Member)
						}
					}
				}
			})
		})
	}
}
