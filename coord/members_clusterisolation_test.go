package coord

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// The member of one single-member cluster restarts with the address of another in Join. Both keep
// their own data, even if the cluster identity file is missing.
func TestClustersNeverMerge(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withNetwork(t, seed, func(t *testing.T, w *testNetwork) {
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
				w.markCluster(first, "a")
				w.markCluster(second, "b")
				end := second.Close
				if seed%2 == 0 {
					end = second.Abort
				}
				if err := end(); err != nil {
					t.Fatal(err)
				}
				if seed%3 == 0 { // a directory of release 0.1.0 lacks this file
					if err := os.Remove(filepath.Join(dir, datadir.ClusterFile)); err != nil {
						t.Fatal(err)
					}
				}
				if seed%4 == 0 { // delays its first contact with the other cluster
					w.net.SetDelay(0, 300*time.Millisecond)
				}
				second = w.start("second", "10.0.0.2", dir, 0, "10.0.0.1")
				time.Sleep(time.Duration(seed) * time.Second / 2)
				w.net.SetDelay(0, 0)
				time.Sleep(5 * time.Second)
				w.expectClusterData(first, "a")
				w.expectClusterData(second, "b")
				w.expectRoster(first, "first")
				w.expectRoster(second, "second")
				if notices := second.member().greeter.Notices.List(true); len(notices) != 1 ||
					!strings.Contains(notices[0], "another cluster") {
					t.Errorf("notices of the second member = %q, want one about another cluster",
						notices)
				}
			})
		})
	}
}

// A member of another cluster starts with the name and address of a crashed member. Neither cluster
// mistakes it for the crashed member.
func TestForeignMemberAtReusedAddressIsIgnored(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withNetwork(t, seed, func(t *testing.T, w *testNetwork) {
				ips := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
				var ns []*Node
				for i, ip := range ips {
					ns = append(
						ns,
						w.start(fmt.Sprintf("m%d", i), ip, t.TempDir(), 3, slices.Clone(ips)...),
					)
				}
				ready(t, ns...)
				w.markCluster(ns[0], "a")
				dir := t.TempDir()
				other := w.start("m2", "10.0.0.9", dir, 0)
				w.markCluster(other, "b")
				if err := other.Close(); err != nil {
					t.Fatal(err)
				}
				if err := ns[2].Abort(); err != nil {
					t.Fatal(err)
				}
				other = w.start("m2", ips[2], dir, 0)
				time.Sleep(time.Minute)
				w.expectClusterData(other, "b")
				w.expectRoster(other, "m2")
				for _, n := range ns[:2] {
					w.expectClusterData(n, "a")
					w.expectRoster(n, "m0", "m1", "m2") // m2 is the crashed member
				}
			})
		})
	}
}

func TestNewMemberWithAddressesOfTwoClustersJoinsNeither(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withNetwork(t, seed, func(t *testing.T, w *testNetwork) {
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
				w.markCluster(a, "a")
				w.markCluster(b, "b")
				between := w.start("new", "10.0.0.3", t.TempDir(), 0, "10.0.0.1", "10.0.0.2")
				assertNoBootstrap(t, membership.ErrJoinConflict.Error(), between)
				w.expectClusterData(a, "a")
				w.expectClusterData(b, "b")
				w.expectRoster(a, "a")
				w.expectRoster(b, "b")
				w.expectRoster(between, "new")
			})
		})
	}
}

// Two clusters have members with the same names. Each member restarts with the addresses of both
// clusters in Join.
func TestClustersWithSameMemberNamesStaySeparate(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withNetwork(t, seed, func(t *testing.T, w *testNetwork) {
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
				w.markCluster(ns[0], "a")
				w.markCluster(ns[3], "b")
				ready(t, ns...)
				random := rand.New(rand.NewPCG(seed, 1))
				for _, i := range append(random.Perm(6), random.Perm(6)...) {
					if err := ns[i].Close(); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Duration(random.IntN(5000)) * time.Millisecond)
					ns[i] = w.start(names[i%3], all[i], dirs[i], 3, slices.Clone(all)...)
					ready(t, ns[i])
				}
				time.Sleep(30 * time.Second)
				for i, n := range ns {
					w.expectClusterData(n, string("ab"[i/3]))
					w.expectRoster(n, names...)
					for _, m := range n.member().roster.Members() {
						if slices.Index(all, strings.TrimSuffix(m.Address, ":7400"))/3 != i/3 ||
							m.State != membership.StateAlive {
							t.Errorf("%s at %s lists %+v, want only live members of its own cluster",
								n.Name(), all[i], m.Member)
						}
					}
				}
			})
		})
	}
}
