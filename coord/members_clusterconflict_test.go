package coord

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// A neighbour with the same key has taken over the first Join address of a wiped member.
func TestEmptyMemberRejectsConflictingJoinAddresses(t *testing.T) {
	t.Parallel()
	for _, reachable := range []string{"at start", "later"} {
		if longtest.Level1() && reachable != "at start" {
			continue
		}
		t.Run(reachable, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				c := newPodCluster(w, 3, "key")
				c.awaitRecovery()
				w.markCluster(c.node("m0"), "a")
				neighbour := w.open(
					Config{Name: "x", Dir: t.TempDir(), KeyFile: c.base.KeyFile}, c.NewHost())
				w.markCluster(neighbour, "b")
				stray, _, _ := strings.Cut(neighbour.Addr().String(), ":")
				c.kill("m2")
				c.Wipe("m2")
				c.Move("m2", c.NewHost())
				c.Net().SetName("m2") // Otherwise its cluster may dial it first.
				time.Sleep(30 * time.Second)

				c.Net().SetName("m0", stray)
				if reachable == "later" {
					c.Net().SetName("m0")
					c.Net().SetName("m1")
				}
				c.start("m2")
				synctest.Wait() // No round of queries may see only one of the next two changes.
				c.Net().SetName("m0", stray)
				c.Net().SetName("m1", c.Host("m1"))
				assertNoBootstrap(t, "m0:7400 is in cluster", c.node("m2"))

				// Neither a dial by name nor an outage of one cluster resolves the conflict.
				c.Net().SetName("m2", c.Host("m2"))
				time.Sleep(5 * time.Second)
				own := []string{c.Host("m0"), c.Host("m1")}
				c.Net().Partition([]string{c.Host("m2"), stray}, own)
				assertNoBootstrap(t, "m1:7400 is in cluster", c.node("m2"))
				w.expectRoster(neighbour, "x")

				c.Net().Heal()
				c.Net().SetName("m0", c.Host("m0"))
				c.awaitRecovery()
				w.expectClusterData(c.node("m2"), "a")
			})
		})
	}
}

// A replica never attempts a bootstrap, so only gossip queries its Join addresses after the start.
func TestEmptyReplicaRejectsConflictingJoinAddresses(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		a, b := w.start("a", "10.0.0.1", t.TempDir(), 0), w.start("b", "10.0.0.2", t.TempDir(), 0)
		w.markCluster(a, "a")
		w.markCluster(b, "b")
		replica := w.addNode(Config{
			Name: "new", Dir: t.TempDir(), Role: Replica, Join: []string{"one:7400", "two:7400"},
		})
		synctest.Wait() // No round of queries may see only one of the next two changes.
		w.net.SetName("one", "10.0.0.1")
		w.net.SetName("two", "10.0.0.2")
		time.Sleep(20 * time.Second)
		if err := replica.ReadyErr(); !errors.Is(err, membership.ErrJoinConflict) {
			t.Fatalf("ReadyErr = %v, want ErrJoinConflict", err)
		}
		w.net.SetName("one", "10.0.0.2")
		ready(t, replica)
		w.expectClusterData(replica, "b")
		w.expectRoster(a, "a")
	})
}

// The first member loses its disk and bootstraps a second cluster during a partition. After
// healing, both clusters keep their own data and report the conflict in Status.
func TestSecondClusterOfWipedFounderIsReportedOnBothSides(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "plain")
		c.base = Config{Join: []string{"m0:7400"}}
		c.awaitRecovery()
		w.markCluster(c.node("m1"), "a")
		c.kill("m0")
		c.Wipe("m0")
		time.Sleep(10 * time.Second)
		c.Net().Partition([]string{c.Host("m0")}, []string{c.Host("m1"), c.Host("m2")})
		c.start("m0")
		w.markCluster(c.node("m0"), "b")
		c.Net().Heal()

		reports := func(name string) bool {
			return slices.ContainsFunc(c.node(name).Status().Notices, func(notice string) bool {
				return strings.Contains(notice, `"m0" lost its disk`)
			})
		}
		time.Sleep(membership.NoticeTTL + 15*time.Second)
		leader := "m1"
		if c.node("m2").member().strong.Leads() {
			leader = "m2"
		}
		for _, name := range []string{"m0", leader} {
			if !reports(name) {
				t.Errorf("notices of %s = %q, want one about the lost disk",
					name, c.node(name).Status().Notices)
			}
		}
		w.expectClusterData(c.node("m0"), "b")
		w.expectClusterData(c.node("m1"), "a")

		c.kill("m0")
		c.dirs["m0"], c.base.Join = t.TempDir(), []string{"m1:7400"}
		c.awaitRecovery()
		w.expectClusterData(c.node("m0"), "a")
	})
}
