package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// handoverRoutes has several eventual routes, whose prefixes are handoverDirs.
var (
	handoverDirs   = []string{"/services", "/presence"}
	handoverRoutes = []Route{
		{Prefix: "/services", Tier: TierEventual}, {Prefix: "/presence", Tier: TierEventual},
	}
)

// eventualLoad is a set of znodes that needs several pages of a sync, and a network that can take a
// given time to copy them.
type eventualLoad struct {
	*testNetwork
	znodes, size int
	rate         atomic.Int64 // bytes per second and connection, for large writes; 0 is unlimited
}

// newEventualLoad must be called before the first member starts. Only a large load has the size of
// a production cluster, and only outside the default tests.
func newEventualLoad(w *testNetwork, large bool) *eventualLoad {
	l := &eventualLoad{testNetwork: w, znodes: 200, size: 16 << 10}
	if large && !longtest.Level1() {
		l.znodes, l.size = 30_000, 500
	}
	w.net.SetTaps(func(string, string) simnet.Tap {
		var busyUntil [2]time.Time // by direction
		return func(data []byte, reply bool) time.Duration {
			rate, until := l.rate.Load(), &busyUntil[0]
			if rate == 0 || len(data) < 4<<10 {
				return 0
			}
			if reply {
				until = &busyUntil[1]
			}
			delay := max(0, time.Until(*until)) + time.Duration(int64(len(data))*int64(time.Second)/rate)
			*until = time.Now().Add(delay)
			return delay
		}
	})
	return l
}

// fill creates the znodes, in turn at each of the given members, and lets them replicate.
func (l *eventualLoad) fill(writers ...*Node) {
	random := rand.NewChaCha8([32]byte{})
	for i := range l.znodes {
		op := create(fmt.Sprint(handoverDirs[i%2], "/load-", i), tiers.Persistent)
		op.Data = make([]byte, l.size)
		_, _ = random.Read(op.Data)
		do(l.t, writers[i%len(writers)].member().eventual, 0, op)
	}
	time.Sleep(3 * time.Second)
}

// setCopyTime limits the network, so that a copy of the znodes takes about d.
func (l *eventualLoad) setCopyTime(d time.Duration) {
	l.rate.Store(int64(l.znodes*l.size) * int64(time.Second) / int64(d))
}

// count returns how many of the znodes the member of n has.
func (l *eventualLoad) count(n *Node) (count int) {
	m := n.member()
	if m == nil {
		return 0
	}
	for _, dir := range handoverDirs {
		v, _ := m.eventual.Read(l.t.Context(), tiers.Query{Path: dir, Want: tiers.WantChildren})
		for _, name := range v.Children {
			if strings.HasPrefix(name, "load-") {
				count++
			}
		}
	}
	return count
}

// expectAt checks that at least one of the nodes has all znodes now.
func (l *eventualLoad) expectAt(when string, nodes ...*Node) {
	l.t.Helper()
	best := 0
	for _, n := range nodes {
		best = max(best, l.count(n))
	}
	if best != l.znodes {
		l.t.Errorf("%s, the most complete member has %d znodes, want %d", when, best, l.znodes)
	}
}

func (s *testFleet) nodesOf(instances []int) (nodes []*Node) {
	for _, i := range instances {
		nodes = append(nodes, s.node(i))
	}
	return nodes
}

// withLoadedFleet boots a fleet, fills it through all voters, and passes f the result of boot.
func withLoadedFleet(
	t *testing.T, size, voters int, large bool, f func(*testing.T, *testFleet, *eventualLoad, []int),
) {
	t.Parallel()
	withFleet(t, 1, size, func(t *testing.T, s *testFleet) {
		s.withEnv(func(c *Config) { c.Voters, c.Routes = voters, handoverRoutes })
		l, order := s.bootLoaded(size, voters, large)
		f(t, s, l, order)
	})
}

func (s *testFleet) bootLoaded(size, voters int, large bool) (l *eventualLoad, order []int) {
	l = newEventualLoad(s.testNetwork, large)
	order = s.boot(size)
	l.fill(s.nodesOf(order[:voters])...)
	return l, order
}

// awaitCopies waits until the given number of voters have all znodes.
func (s *testFleet) awaitCopies(l *eventualLoad, voters int) {
	s.t.Helper()
	polltest.Until(s.t, "all voters have the znodes", time.Second, 2*time.Minute, func() bool {
		vs := s.voters()
		return len(vs) == voters && !slices.ContainsFunc(vs, func(i int) bool {
			return i < 0 || l.count(s.node(i)) != l.znodes
		})
	})
}

func TestVotersThatStopTogetherHandOverEventualZnodes(t *testing.T) {
	longtest.Slow(t)
	withLoadedFleet(t, 6, 3, true, func(t *testing.T, s *testFleet, l *eventualLoad, order []int) {
		l.setCopyTime(4 * time.Second)
		remaining := s.nodesOf(order[3:])
		ctx, cancel := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		var acknowledged []string
		writer.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				path := fmt.Sprint("/presence/write-", i)
				if _, err := remaining[0].Put(ctx, path, nil); err == nil {
					acknowledged = append(acknowledged, path)
				}
				time.Sleep(50 * time.Millisecond)
			}
		})

		s.each(order[:3], func(i int) {
			if err := s.shutdown(i, closeTimeout); err != nil {
				t.Errorf("Shutdown of instance %d = %v, want nil", i, err)
			}
			l.expectAt("after Shutdown", remaining...)
		})
		cancel()
		writer.Wait()

		for _, n := range remaining {
			until(t, n.Name()+" has a ready member",
				func() bool { return n.member() != nil && n.member().readyErr() == nil })
			l.expectAt("when "+n.Name()+" is ready", n)
		}
		time.Sleep(2 * time.Second)
		if len(acknowledged) < 20 {
			t.Errorf("%d writes succeeded during the handover, want at least 20", len(acknowledged))
		}
		for _, path := range acknowledged {
			if _, _, err := remaining[1].Get(t.Context(), path); err != nil {
				t.Fatalf("Get of %s, which was written during the handover: %v", path, err)
			}
		}
	})
}

// A successor serves no clients until it has the copy, so the stopping voter must keep its vote.
func TestFleetServesWhileSuccessorCopiesOverSlowLink(t *testing.T) {
	withLoadedFleet(t, 2, 1, false, func(t *testing.T, s *testFleet, l *eventualLoad, order []int) {
		l.setCopyTime(20 * time.Second)
		successor := s.node(order[1])
		result := make(chan error, 1)
		go func() { result <- s.shutdown(order[0], time.Minute) }()

		time.Sleep(10 * time.Second)
		if voters := votersOf(successor); len(voters) != 2 {
			t.Errorf("voters during the copy = %v, want both instances", voters)
		}
		if _, err := successor.Put(t.Context(), "/during", nil); err != nil {
			t.Errorf("Put during the copy = %v, want nil", err)
		}
		if err := <-result; err != nil {
			t.Errorf("Shutdown = %v, want nil", err)
		}
		l.expectAt("after Shutdown", successor)
	})
}

func TestFailedHandoverOfEventualZnodesResumesAfterRestart(t *testing.T) {
	longtest.Slow(t)
	withLoadedFleet(t, 2, 1, false, func(t *testing.T, s *testFleet, l *eventualLoad, order []int) {
		l.setCopyTime(2 * time.Minute)
		err := s.shutdown(order[0], closeTimeout)
		if !errors.Is(err, ErrHandoverFailed) || errors.Is(err, ErrStillStopping) ||
			!strings.Contains(err.Error(), "eventual routes") {
			t.Errorf("Shutdown = %v, want only ErrHandoverFailed, for the eventual routes", err)
		}
		if voters := s.voters(); !slices.Equal(voters, order[1:]) {
			t.Errorf("voters = %v, want only the successor, %d", voters, order[1])
		}

		l.setCopyTime(20 * time.Second)
		s.start(order[0])
		s.awaitCopies(l, 1)
		s.awaitVoters(1)
	})
}

func TestFleetThatStopsDuringCopyKeepsEventualZnodes(t *testing.T) {
	longtest.Slow(t)
	for _, delay := range []time.Duration{3 * time.Second, 10 * time.Second} { // the removal is at 8s
		t.Run(delay.String(), func(t *testing.T) {
			withLoadedFleet(t, 2, 1, false, func(_ *testing.T, s *testFleet, l *eventualLoad, order []int) {
				l.setCopyTime(time.Minute)
				s.stopStaggered(order, delay)
				l.setCopyTime(5 * time.Second)
				s.each(order, s.start)
				s.awaitCopies(l, 1)
			})
		})
	}
}

func TestDeployErrWaitsForCopyOfEventualZnodes(t *testing.T) {
	withLoadedFleet(t, 4, 3, false, func(t *testing.T, s *testFleet, l *eventualLoad, order []int) {
		l.setCopyTime(15 * time.Second)
		s.kill(order[1])
		s.start(4)
		until(t, "the crashed voter has been replaced", func() bool {
			return len(s.voters()) == 3 && !slices.Contains(s.voters(), -1)
		})
		var successor *Node
		for _, i := range s.voters() {
			if !slices.Contains(order[:3], i) {
				successor = s.node(i)
			}
		}
		if l.count(successor) == l.znodes {
			t.Error("the promotion has waited for the copy")
		}

		until(t, "an instance passes DeployErr", func() bool {
			return s.node(4).DeployErr() == nil || s.node(order[3]).DeployErr() == nil
		})
		l.expectAt("when DeployErr passes", successor)
	})
}

func TestRemovedVoterWaitsForCopyEvenIfLeaderDoesNotKnowOfIt(t *testing.T) {
	t.Parallel()
	withFleet(t, 1, 2, func(t *testing.T, s *testFleet) {
		s.withEnv(func(c *Config) { c.Voters, c.Routes = 1, handoverRoutes }).hidesCopying = true
		l, order := s.bootLoaded(2, 1, false)
		l.setCopyTime(8 * time.Second)
		s.stopStaggered(order[:1], 0)
		l.expectAt("after Shutdown", s.node(order[1]))
	})
}

func TestReplacedFleetKeepsEventualZnodes(t *testing.T) {
	longtest.Slow(t)
	for name, stop := range map[string]func(*testFleet, int){
		"Close": (*testFleet).stop, "crash": (*testFleet).kill,
	} {
		t.Run(name, func(t *testing.T) {
			withLoadedFleet(t, 3, 3, longtest.Pick(false, true), func(t *testing.T, s *testFleet, l *eventualLoad, order []int) {
				l.setCopyTime(10 * time.Second)
				for k, old := range order {
					s.join = []string{fleetHost(order[2]) + ":7400", fleetHost(3) + ":7400"}
					s.start(3 + k)
					polltest.UntilNoError(t, "the new instance passes DeployErr", 100*time.Millisecond,
						time.Minute, s.node(3+k).DeployErr)
					stop(s, old)
				}
				s.awaitCopies(l, 3)
			})
		})
	}
}

// withLaggingMember runs f on a cluster of two voters. Only the first has the znodes, and the
// second needs copyTime to fetch them.
func withLaggingMember(
	t *testing.T, copyTime time.Duration, f func(t *testing.T, l *eventualLoad, first, second *Node),
) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		l := newEventualLoad(w, false)
		first := w.open(
			Config{Name: "m0", Dir: t.TempDir(), BootstrapExpect: 1, Routes: handoverRoutes}, "10.0.0.1")
		ready(t, first)
		l.fill(first)
		l.setCopyTime(copyTime)
		second := w.start("m1", "10.0.0.2", t.TempDir(), 0, "10.0.0.1")
		until(t, "both members vote", func() bool { return len(votersOf(second)) == 2 })
		f(t, l, first, second)
		failOnError(t, second.Abort())
	})
}

// stopCalls are the ways to stop a member without Role Auto.
var stopCalls = map[string]func(context.Context, *Node) error{
	"Shutdown":    func(ctx context.Context, n *Node) error { return n.Shutdown(ctx) },
	"Leave":       func(ctx context.Context, n *Node) error { return n.Leave(ctx, false) },
	"PrepareStop": func(ctx context.Context, n *Node) error { return n.prepareStop(ctx, membership.KeepVotes) },
}

func TestStopWaitsForCopyOfEventualZnodes(t *testing.T) {
	for name, stop := range stopCalls {
		t.Run(name, func(t *testing.T) {
			copyTime := 8 * time.Second
			if name == "PrepareStop" {
				copyTime += time.Minute // after which it stops if no voter serves
			}
			withLaggingMember(t, copyTime, func(t *testing.T, l *eventualLoad, first, second *Node) {
				if err := stop(t.Context(), first); err != nil {
					t.Errorf("%s = %v, want nil", name, err)
				}
				l.expectAt("after "+name, second)
			})
		})
	}
}

func TestStopFailsIfCopyOfEventualZnodesExceedsDeadline(t *testing.T) {
	for name, stop := range stopCalls {
		t.Run(name, func(t *testing.T) {
			withLaggingMember(t, 4*time.Minute, func(t *testing.T, _ *eventualLoad, first, second *Node) {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				err := stop(ctx, first)
				if err == nil || !strings.Contains(err.Error(), "have not reached member m1") {
					t.Errorf("%s = %v, want an error that names m1", name, err)
				}
				if name != "PrepareStop" && !errors.Is(err, ErrHandoverFailed) {
					t.Errorf("%s = %v, want ErrHandoverFailed", name, err)
				}
				if voters := votersOf(second); len(voters) != 2 {
					t.Errorf("voters = %v, want both members", voters)
				}
			})
		})
	}
}

func TestForcedLeaveDoesNotWaitForCopy(t *testing.T) {
	withLaggingMember(t, 4*time.Minute, func(t *testing.T, _ *eventualLoad, first, _ *Node) {
		began := time.Now()
		if err := first.Leave(t.Context(), true); err != nil || time.Since(began) > 2*time.Second {
			t.Errorf("Leave = %v after %v, want nil within 2s", err, time.Since(began))
		}
	})
}

func TestRepeatedLeaveOfRemovedMemberWaitsForCopy(t *testing.T) {
	withLaggingMember(t, 8*time.Second, func(t *testing.T, l *eventualLoad, first, second *Node) {
		failOnError(t, second.member().changeMember(t.Context(), first.Name(), membership.LeaveCluster, false))
		until(t, "the member knows of its removal", func() bool { return first.Expelled() != nil })
		failOnError(t, first.Leave(t.Context(), false))
		l.expectAt("after Leave", second)
	})
}

// The leader refuses the last voter, so whichever member remains must have the znodes.
func TestMembersThatLeaveTogetherKeepEventualZnodes(t *testing.T) {
	withLaggingMember(t, 8*time.Second, func(t *testing.T, l *eventualLoad, first, second *Node) {
		second.member().departures.Add(1) // as during its own Leave
		failOnError(t, first.Leave(t.Context(), false))
		l.expectAt("after Leave", second)
	})
}

func TestStoppingMembersDoNotRelyOnEachOther(t *testing.T) {
	withLaggingMember(t, time.Millisecond, func(t *testing.T, l *eventualLoad, first, second *Node) {
		ready(t, second)
		l.setCopyTime(8 * time.Second)
		third := l.start("m2", "10.0.0.3", t.TempDir(), 0, "10.0.0.2")
		until(t, "all members vote", func() bool { return len(votersOf(third)) == 3 })

		second.member().departures.Add(1) // as during its own Close
		failOnError(t, first.Close())
		l.expectAt("after Close", third)
	})
}

func TestHandoverDoesNotSlowDownHealthyShutdown(t *testing.T) {
	for name, groups := range map[string][][]int{
		"in turn": {{0}, {1}, {2}}, "together": {{0, 1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				ns := w.startVoters(3)
				do(t, ns[0].Tier(), 0, create("/services/api", tiers.Persistent))
				time.Sleep(time.Second)
				for _, group := range groups {
					var stops sync.WaitGroup
					for _, i := range group {
						ns[i].member().departures.Add(1)
					}
					for _, i := range group {
						stops.Go(func() {
							began := time.Now()
							err := ns[i].member().handOverAtClose(t.Context(), time.Minute)
							if took := time.Since(began); err != nil || took > 50*time.Millisecond {
								t.Errorf("handover of member %d = %v after %v, want nil within 50ms", i, err, took)
							}
						})
					}
					stops.Wait()
					for _, i := range group {
						failOnError(t, ns[i].Close())
					}
				}
			})
		})
	}
}
