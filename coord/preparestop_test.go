package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// withPods runs f on a healthy cluster of the given size.
func withPods(t *testing.T, size int, f func(*testing.T, *podCluster)) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, size, "plain")
		c.awaitRecovery()
		f(t, c)
	})
}

// terminate stops members concurrently, as kubelets with the chart's preStop hook do.
func (c *podCluster) terminate(names ...string) (wait func()) {
	return c.stopAll(membership.InferScaleDown, names...)
}

// stopAll prepares and stops members concurrently.
func (c *podCluster) stopAll(mode membership.StopMode, names ...string) (wait func()) {
	var work sync.WaitGroup
	for _, name := range names {
		work.Go(func() {
			ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Minute)
			defer cancel()
			if err := c.node(name).prepareStop(ctx, mode); err != nil {
				c.t.Error(err)
			}
			c.Stop(name)
		})
	}
	return work.Wait
}

// expectVoters checks that a member accepts a write, and knows the given number of voters.
func (c *podCluster) expectVoters(name string, want int) {
	c.t.Helper()
	do(c.t, c.node(name).Tier(), 0, create(fmt.Sprint("/", time.Now().UnixNano()), tiers.Persistent))
	if got := votersOf(c.node(name)); len(got) != want {
		c.t.Errorf("voters = %v, want %d", got, want)
	}
}

func TestPrepareStopScalesDownAndBackUp(t *testing.T) {
	for _, x := range []struct{ from, to int }{{2, 1}, {3, 1}, {4, 3}, {5, 3}, {5, 1}} {
		if longtest.Level1() && x.from != 3 {
			continue
		}
		t.Run(fmt.Sprint(x.from, " to ", x.to), func(t *testing.T) {
			withPods(t, x.from, func(_ *testing.T, c *podCluster) {
				c.Stop("m0") // so that a departing member can be the leader
				c.awaitRecovery()
				c.terminate(c.names[x.to:]...)()
				c.expectVoters("m0", x.to)
				c.awaitRecovery()
			})
		})
	}
}

func TestPrepareStopScalesDownOneMemberAfterAnother(t *testing.T) {
	longtest.Slow(t)
	withPods(t, 3, func(_ *testing.T, c *podCluster) {
		for _, order := range [][]string{{"m2", "m1"}, {"m1", "m2"}} {
			for _, name := range order {
				c.terminate(name)()
			}
			c.expectVoters("m0", 1)
			c.awaitRecovery()
		}
	})
}

func TestPrepareStopKeepsVotersDuringRollingUpdate(t *testing.T) {
	withPods(t, 3, func(_ *testing.T, c *podCluster) {
		for i, name := range slices.Backward(c.names) {
			c.terminate(name)()
			c.expectVoters(c.names[(i+1)%3], 3)
			c.awaitRecovery()
		}
	})
}

func TestPrepareStopWaitsWhileAnotherMemberIsDown(t *testing.T) {
	for _, x := range [][2]string{{"m0", "m2"}, {"m1", "m2"}, {"m2", "m0"}} {
		down, stopping := x[0], x[1]
		if longtest.Level1() && down != "m0" {
			continue
		}
		t.Run(down, func(t *testing.T) {
			withPods(t, 3, func(t *testing.T, c *podCluster) {
				c.kill(down)
				wait := c.terminate(stopping)
				time.Sleep(90 * time.Second)
				if !c.Running(stopping) {
					t.Fatalf("%s stopped while %s was down", stopping, down)
				}
				c.expectVoters(stopping, 3)
				c.start(down)
				wait()
				c.expectVoters(down, 3)
			})
		})
	}
}

func TestPrepareStopOfAllMembersKeepsTheirVotes(t *testing.T) {
	longtest.Slow(t)
	withPods(t, 3, func(t *testing.T, c *podCluster) {
		c.terminate(c.names...)()
		c.start("m1", "m2")
		ready(t, c.node("m1"))
		c.expectVoters("m1", 3)
	})
}

func TestPrepareStopScalesDownWhileSurvivorRestarts(t *testing.T) {
	longtest.Slow(t)
	withPods(t, 3, func(t *testing.T, c *podCluster) {
		wait := c.terminate("m1", "m2")
		c.terminate("m0")()
		c.expectVoters("m1", 3)
		c.start("m0")
		wait()
		c.expectVoters("m0", 1)
	})
}

func TestAbandonedPrepareStopRestoresVote(t *testing.T) {
	longtest.Slow(t)
	withPods(t, 2, func(t *testing.T, c *podCluster) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := c.node("m0").PrepareStop(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("PrepareStop with a canceled context = %v, want Canceled", err)
		}
		if err := c.node("m1").PrepareStopWith(t.Context(), StopOptions{Demote: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		c.expectVoters("m0", 1)
		c.awaitRecovery()
	})
}

// The members have the flags of the chart with one replica.
func TestFirstPodBootstrapsOnlyWithoutOtherPods(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 1, "plain")
		c.base.Join = append(c.base.Join, "all:7400")
		c.start("m0")
		time.Sleep(5 * time.Second) // DNS publishes the pod late
		c.Net().SetName("all", c.Host("m0"))
		c.awaitRecovery()
		c.addPod()
		c.addPod()
		c.awaitRecovery()

		c.kill("m0")
		time.Sleep(30 * time.Second)
		c.Wipe("m0")
		c.Move("m0", c.NewHost())
		c.Net().SetName("all", c.Host("m0"), c.Host("m1"), c.Host("m2"))
		c.awaitRecovery()
	})
}

func TestPrepareStopScalesDownOnlyAfterSurvivorReturns(t *testing.T) {
	longtest.Slow(t)
	withPods(t, 3, func(t *testing.T, c *podCluster) {
		c.kill("m0")
		wait := c.terminate("m1", "m2")
		time.Sleep(90 * time.Second)
		if !c.Running("m1") || !c.Running("m2") {
			t.Error("a member stopped while m0 was down")
		}
		c.start("m0")
		wait()
		c.expectVoters("m0", 1)
	})
}

func TestPrepareStopInfersScaleDownOnlyInPod(t *testing.T) {
	longtest.Slow(t)
	for host, wantVoters := range map[string]int{"": 3, "10.96.0.1": 1} {
		t.Setenv("KUBERNETES_SERVICE_HOST", host)
		withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
			c := newPodCluster(w, 3, "plain")
			c.awaitRecovery()
			c.kill("m2")
			ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
			defer cancel()
			if err := c.node("m1").PrepareStop(ctx); (err == nil) != (host != "") {
				t.Errorf("PrepareStop with the API server %q = %v, want success only in a pod", host, err)
			}
			c.expectVoters("m0", wantVoters)
		})
	}
}

func TestPrepareStopOfLastVotersTakesTurnsAndReportsDelay(t *testing.T) {
	longtest.Slow(t)
	withPods(t, 3, func(t *testing.T, c *podCluster) {
		wait := c.stopAll(membership.KeepVotes, "m1", "m2")
		time.Sleep(30 * time.Second)
		if c.Running("m1") || !c.Running("m2") {
			t.Fatalf("m1 runs: %v, m2 runs: %v, want only m2", c.Running("m1"), c.Running("m2"))
		}
		if got := c.node("m2").Status().StopDelay; !strings.Contains(got, "m1") {
			t.Errorf("StopDelay = %q, want it to name m1", got)
		}
		c.expectVoters("m0", 3)
		c.start("m1")
		wait()
		c.expectVoters("m0", 3)
	})
}

func TestRequestedDemotionsAreReportedWhileTheyLast(t *testing.T) {
	withPods(t, 3, func(t *testing.T, c *podCluster) {
		c.stopAll(membership.DemoteSelf, "m0", "m1")()
		c.expectVoters("m2", 1)
		want := []string{"m0", "m1"}
		if got := c.node("m2").Status().Demoted; !slices.Equal(got, want) {
			t.Errorf("Demoted = %v, want %v", got, want)
		}
		c.Stop("m2")
		c.start("m2")
		ready(t, c.node("m2"))
		if got := c.node("m2").Status().Demoted; !slices.Equal(got, want) {
			t.Errorf("Demoted after a restart = %v, want %v", got, want)
		}
		c.awaitRecovery()
		c.expectVoters("m2", 3)
		if got := c.node("m2").Status().Demoted; len(got) != 0 {
			t.Errorf("Demoted after the members have returned = %v, want none", got)
		}
	})
}

func TestRequestedDemotionWaitsForQuorumOfOtherVoters(t *testing.T) {
	withPods(t, 3, func(t *testing.T, c *podCluster) {
		c.kill("m2")
		n := c.node("m1")
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		err := n.PrepareStopWith(ctx, StopOptions{Demote: true})
		if err == nil || !strings.Contains(err.Error(), "m2") {
			t.Errorf("PrepareStop = %v, want a timeout that names m2", err)
		}
		if got := n.Status().StopDelay; got != "" {
			t.Errorf("StopDelay after the timeout = %q, want none", got)
		}
		c.expectVoters("m0", 3)
	})
}

func TestPrepareStopIgnoresReplicaThatIsDown(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		voter := w.startVoters(3)[2]
		replica := w.addNode(Config{ // its name sorts before those of the voters
			Name: "a", Dir: t.TempDir(), Role: Replica, Join: []string{voter.Addr().String()},
		})
		ready(t, replica)
		failOnError(t, replica.Close())

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := voter.prepareStop(ctx, membership.KeepVotes); err != nil {
			t.Errorf("PrepareStop = %v, want nil", err)
		}
	})
}

func TestDemoteMemberMakesDemotionOfStoppedMemberPermanent(t *testing.T) {
	withPods(t, 3, func(t *testing.T, c *podCluster) {
		c.stopAll(membership.DemoteSelf, "m2")()
		c.expectVoters("m0", 2)
		failOnError(t, c.node("m0").ChangeMember(t.Context(), "m2", DemoteMember, false))

		c.start("m2")
		ready(t, c.node("m2"))
		time.Sleep(5 * time.Second)
		c.expectVoters("m0", 2)
	})
}
