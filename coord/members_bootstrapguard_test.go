package coord

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/longtest"

	"github.com/strata-coord/strata/tiers"
)

// assertNoBootstrap checks that the members stay empty and report the reason.
func assertNoBootstrap(t *testing.T, reason string, nodes ...*Node) {
	t.Helper()
	time.Sleep(20 * time.Second)
	for _, n := range nodes {
		if voters := votersOf(n); len(voters) > 0 {
			t.Fatalf("%s bootstrapped a cluster of %v", n.Name(), voters)
		}
		if err := n.ReadyErr(); !strings.Contains(fmt.Sprint(err), reason) {
			t.Errorf("%s: ReadyErr = %v, want %q", n.Name(), err, reason)
		}
	}
}

func TestScaleUpDuringOutageDoesNotBootstrap(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for name, prepare := range map[string]func(*podCluster){
		"unreachable":  func(*podCluster) {},
		"unresolvable": func(c *podCluster) { c.Net().SetName("m1"); c.Net().SetName("m2") },
		"empty majority in join": func(c *podCluster) {
			c.base.Join = append(c.base.Join, "m3:7400", "m4:7400")
		},
		"evidence at one voter": func(c *podCluster) {
			c.start("m4")
			c.base.Join = []string{"m0:7400"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				c := newPodCluster(w, 3, "plain")
				c.awaitRecovery()
				w.markCluster(c.node("m1"), "a")
				time.Sleep(time.Second)
				c.kill(c.names...)
				c.Wipe("m0")
				c.addPod()
				c.addPod()
				prepare(c)
				c.start("m0", "m3", "m4")
				assertNoBootstrap(t, "m1:7400 is unreachable", c.node("m0"), c.node("m3"),
					c.node("m4"))
				c.Move("m1", c.Host("m1"))
				c.Move("m2", c.Host("m2"))
				c.awaitRecovery()
				w.expectClusterData(c.node("m4"), "a")
			})
		})
	}
}

func TestWipedFirstMemberThatJoinsOnlyItselfRejoins(t *testing.T) {
	t.Parallel()
	for _, downtime := range []time.Duration{0, time.Minute} {
		if longtest.Level1() && downtime > 0 {
			continue
		}
		t.Run(downtime.String(), func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				c := newPodCluster(w, 3, "plain")
				c.base = Config{Join: []string{"m0:7400"}}
				c.awaitRecovery()
				w.markCluster(c.node("m1"), "a")
				c.kill("m0")
				c.Wipe("m0")
				time.Sleep(downtime)
				c.awaitRecovery()
				w.expectClusterData(c.node("m0"), "a")
			})
		})
	}
}

// The only voter loses its disk, and learns from a replica that a cluster exists. It still refuses
// to bootstrap when it restarts after the replica has stopped.
func TestWipedVoterDoesNotBootstrapAfterContactWithReplica(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		voter := w.start("voter", "10.0.0.1", t.TempDir(), 0)
		replica := w.addNode(Config{
			Name: "replica", Dir: t.TempDir(), Role: Replica, Join: []string{"10.0.0.1:7400"},
		})
		ready(t, voter, replica)
		voter.Close()
		time.Sleep(time.Minute)
		dir := t.TempDir()
		for range 2 {
			voter = w.start("voter", "10.0.0.1", dir, 0)
			assertNoBootstrap(t, "already exists", voter)
			replica.Close()
			voter.Close()
		}
	})
}

func TestNewClusterAtReusedAddressStaysSeparate(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "plain")
		c.awaitRecovery()
		c.Stop("m2")
		first := w.start("x", c.Host("m2"), t.TempDir(), 2, "10.0.0.9")
		time.Sleep(20 * time.Second)
		ready(t, first, w.start("y", "10.0.0.9", t.TempDir(), 2, c.Host("m2")))
		w.expectRoster(first, "x", "y")
		w.expectRoster(c.node("m0"), c.names...)
	})
}

func TestRequestsWaitForBootstrap(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
			c := newPodCluster(w, size, "plain")
			c.base.Join = nil
			for _, name := range c.names {
				c.base.Join = append(c.base.Join, c.Host(name)+":7400")
			}
			c.start(c.names...)
			began := time.Now()
			var clients sync.WaitGroup
			for _, name := range c.names {
				clients.Go(func() {
					held, err := lock.New(c.node(name), "/locks/"+name).Acquire(t.Context())
					if err == nil {
						err = held.Release(t.Context())
					}
					if err != nil {
						t.Errorf("first request at %s of %d members: %v", name, size, err)
					}
				})
			}
			clients.Wait()
			t.Logf("%d members served requests after %v", size, time.Since(began))
		})
	}
}

// The log of a cluster that grew from one member starts with that member as the only voter.
func TestWipedFounderDoesNotElectItselfWhileReplaying(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "plain")
		join := c.base.Join
		c.base = Config{Join: []string{"m0:7400"}}
		c.start("m0")
		ready(t, c.node("m0"))
		for range 600 { // more than one batch of entries precedes the second configuration
			op := tiers.Op{Kind: tiers.OpSetData, Path: "/", Version: tiers.AnyVersion}
			_, err := tiers.Do(t.Context(), c.node("m0").Tier(), tiers.Txn{Ops: []tiers.Op{op}})
			if err != nil {
				t.Fatal(err)
			}
		}
		c.base.Join = join
		c.awaitRecovery()
		c.kill("m0")
		c.Wipe("m0")
		time.Sleep(30 * time.Second)
		c.Net().SetDelay(5*time.Millisecond, 5*time.Millisecond)
		c.start("m0")
		deadline := time.Now().Add(time.Minute)
		for len(c.node("m0").member().strong.Servers()) != 1 {
			if time.Sleep(time.Millisecond); time.Now().After(deadline) {
				t.Fatal("m0 did not replay the first configuration")
			}
		}
		c.Net().Partition([]string{c.Host("m0")}, []string{c.Host("m1"), c.Host("m2")})
		for _, when := range []string{"before", "after"} {
			time.Sleep(10 * time.Second)
			if leader, _ := c.node("m0").member().strong.Leader(); leader == "m0" {
				t.Fatalf("m0 elected itself %s a restart", when)
			}
			c.kill("m0")
			c.start("m0")
		}
		c.Net().Heal()
		c.awaitRecovery()
	})
}
