package sharding

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// forSeeds runs a property on groups of random sizes.
func forSeeds(t *testing.T, seeds uint64, property func(*simulation)) {
	t.Helper()
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			spec := Spec{Shards: 1 + int(seed*37%90), Secondaries: int(seed % 3)}
			property(newSimulation(t, spec, seed))
		})
	}
}

// The simulation also checks that no copy is dropped without a ready primary elsewhere, and that no
// empty instance is preferred to a loaded one.
func TestPlannerConvergesAfterRandomChanges(t *testing.T) {
	forSeeds(t, longtest.Pick[uint64](15, 60), func(s *simulation) {
		s.changeRandomly(func() int { return 0 }, s.checkPlacement)
	})
}

// Each process has its own limit, which can be lower than its predecessor's. Some have none.
func TestPlannerConvergesAfterRandomChangesWithLimits(t *testing.T) {
	forSeeds(t, longtest.Pick[uint64](15, 300), func(s *simulation) {
		largest := 1 + len(s.shards)/(1+s.rng.IntN(4))
		s.changeRandomly(func() int { return s.rng.IntN(largest + 1) }, func() {
			s.awaitQuiet()
			s.checkShortages()
		})
	})
}

// changeRandomly changes the group, and calls check whenever it has let the planner finish. limit
// returns the MaxCopies for a new process.
func (s *simulation) changeRandomly(limit func() int, check func()) {
	s.grace = time.Duration(s.rng.IntN(2)) * 20 * time.Second
	for i := range 40 {
		s.maxCopies = limit()
		switch k := s.rng.IntN(10); {
		case k < 3 || len(s.processes) == 0:
			s.start(fmt.Sprint("i", i), []string{"a", "b", "c", ""}[s.rng.IntN(4)], 1+s.rng.IntN(3))
		case k == 3:
			s.kill(s.anyProcess())
		case k == 4:
			s.setWeight(s.anyProcess(), s.rng.IntN(3))
		case k == 5:
			s.expire(s.anyProcess())
		case k == 6:
			p := s.anyProcess()
			p.Unhealthy = !p.Unhealthy
			s.publish(p)
		case k == 7:
			p := s.anyProcess()
			s.kill(p)
			s.start(p.Name, p.Zone, 1)
		default:
			s.replaceCoordinator()
		}
		if s.rng.IntN(3) > 0 { // the next change interrupts the moves
			s.clock = s.clock.Add(arrivalDelay)
			s.step()
			s.step()
			continue
		}
		for _, p := range s.processes {
			if p.Unhealthy = false; p.id == "" {
				s.register(p)
			}
			s.publish(p)
		}
		s.run(s.grace + time.Second)
		s.run(time.Duration(s.rng.IntN(2))*evenOutDelay + 2*arrivalDelay)
		for _, in := range s.sorted {
			s.run(in.heldUntil.Sub(s.clock))
		}
		s.settle()
		check()
	}
}

func TestRollingReplacementLoadsFewExtraReplicas(t *testing.T) {
	for _, c := range []struct{ shards, secondaries, instances, zones int }{
		{120, 0, 6, 0}, {60, 0, 3, 0}, {120, 0, 12, 0}, {120, 1, 6, 0}, {120, 1, 6, 3}, {120, 1, 6, 2},
		{120, 2, 6, 0}, {120, 2, 6, 3}, {60, 1, 3, 0}, {64, 1, 4, 2}, {256, 1, 12, 3},
	} {
		if longtest.Level1() && c.shards > 64 {
			continue
		}
		for _, pause := range []time.Duration{0, 20 * time.Second, time.Minute} {
			var ratios []string
			for order := range longtest.Pick[uint64](1, 3) {
				s := newSimulation(t, Spec{Shards: c.shards, Secondaries: c.secondaries}, order)
				s.startGroup(c.instances, c.zones)
				ratio, limit := s.replaceAll(order, pause), 1.25
				if pause > replacementDelay && c.secondaries == 0 {
					limit = 1.85 // each arrival is a scale-up, and each drain a scale-down
				} else if pause > replacementDelay && order > 0 {
					limit = 1.28 // each newcomer takes its first copies from an instance that stays
				}
				if ratios = append(ratios, fmt.Sprintf("%.2f", ratio)); ratio > limit {
					t.Errorf("%+v, pause %v, order %d: loaded %.2f times the minimum, want at most %v",
						c, pause, order, ratio, limit)
				}
			}
			t.Logf("%+v, pause %v: oldest first, newest first and random orders: %v", c, pause, ratios)
		}
	}
}

// replaceAll replaces the instances oldest first (order 0), newest first (1) or in random order,
// with a pause before each drain. It returns the copies loaded, relative to the minimum.
func (s *simulation) replaceAll(order uint64, pause time.Duration) float64 {
	old := slices.Clone(s.processes)
	if order == 1 {
		slices.Reverse(old)
	} else if order > 1 {
		s.rng.Shuffle(len(old), func(i, j int) { old[i], old[j] = old[j], old[i] })
	}
	for i, p := range old {
		if s.start(fmt.Sprint("new", i), p.Zone, 1); pause > 0 {
			s.run(pause)
		}
		s.setWeight(p, 0)
		s.settle()
		s.checkPlacement()
		s.kill(p)
		s.replaceCoordinator()
	}
	s.run(2 * evenOutDelay)
	s.checkPlacement()
	return float64(s.loads) / float64(len(s.shards)*(s.spec.Secondaries+1))
}

func TestScaleUpAfterReplacementIsDelayedBriefly(t *testing.T) {
	s := newSimulation(t, Spec{Shards: 12}, 1)
	s.startGroup(3, 0)
	s.setWeight(s.processes[0], 0)
	s.settle()
	s.kill(s.processes[0])
	s.start("new", "", 1)
	s.run(replacementDelay)
	s.settle()
	s.checkPlacement()
}

func TestRestartWithinGraceLoadsOnlyOwnCopies(t *testing.T) {
	forSeeds(t, longtest.PickQuick[uint64](20, 60), func(s *simulation) {
		s.grace = time.Minute
		s.startGroup(3+s.rng.IntN(5), []int{0, 3}[s.rng.IntN(2)])
		s.maxCopies = len(s.shards) % 2 // a limit of 1 must not affect the successors
		for _, p := range slices.Clone(s.processes) {
			s.loads = 0
			s.kill(p)
			if s.rng.IntN(2) == 0 {
				s.replaceCoordinator()
			}
			s.run(s.grace / 2)
			if s.spec.Secondaries > 0 && len(s.serving) != len(s.shards) {
				s.t.Fatalf("during the restart, %d of %d shards are served",
					len(s.serving), len(s.shards))
			}
			restarted := s.start(p.Name, p.Zone, 1)
			s.run(2 * evenOutDelay)
			s.checkPlacement()
			if s.loads != p.copies() || !slices.Equal(restarted.loaded, p.loaded) {
				s.t.Fatalf("the restart loaded %d copies, want only its own %d",
					s.loads, p.copies())
			}
		}
	})
}

func TestRecoveryFromOutageLoadsNoReplicas(t *testing.T) {
	forSeeds(t, 30, func(s *simulation) {
		s.startGroup(6, 3)
		for _, p := range s.processes {
			s.expire(p)
			p.MaxCopies = len(s.shards) % 2 // a limit of 1 must not affect returning copies
		}
		s.roster.recoveredAt = s.clock.Add(20 * time.Second)
		s.replaceCoordinator()
		for _, i := range s.rng.Perm(len(s.processes)) {
			s.register(s.processes[i])
			s.run(2 * arrivalDelay)
		}
		s.run(2 * evenOutDelay)
		if s.checkPlacement(); s.loads != 0 {
			s.t.Errorf("the outage loaded %d copies, want 0", s.loads)
		}
	})
}

func TestCrashLoopCountsAsOneInstance(t *testing.T) {
	forSeeds(t, 12, func(s *simulation) {
		s.startGroup(3, 0)
		stable, crashed := slices.Clone(s.processes[:2]), []*process{s.processes[2]}
		for range 12 {
			// A crashed process keeps its session for three more restarts.
			crashed[len(crashed)-1].silent = true
			if crashed = append(crashed, s.start(crashed[0].Name, "", 1)); len(crashed) > 4 {
				s.kill(crashed[0])
				crashed = crashed[1:]
			}
			s.settle()
			served := 0
			for _, p := range s.locks {
				if slices.Contains(stable, p) {
					served++
				}
			}
			if want := len(s.shards) / 3 * 2; served < want {
				s.t.Fatalf("the stable instances serve %d shards, want at least %d", served, want)
			}
		}
	})
}

// The simulated instances report no failures, so the planner must detect them.
func TestFailingInstanceIsReplaced(t *testing.T) {
	forSeeds(t, 30, func(s *simulation) {
		s.maxCopies = len(s.shards) % 2 * len(s.shards)
		broken := s.start("broken", "", 1)
		broken.cannotLoad = s.rng.IntN(2) == 0
		broken.cannotLead = !broken.cannotLoad
		for i := range 3 {
			s.start(fmt.Sprint("i", i), "", 1)
		}
		s.run(90 * time.Second)
		for n := range s.shards {
			if copies := len(slices.Collect(s.loadedBy(n))); !s.serving[n] || copies <= s.spec.Secondaries {
				s.t.Fatalf("shard %d: served = %t with %d copies", n, s.serving[n], copies)
			}
		}
	})
}

func TestShardThatFailsEverywhereBlamesNoInstance(t *testing.T) {
	forSeeds(t, 12, func(s *simulation) {
		s.poisoned[0] = true
		for i := range 8 {
			s.start(fmt.Sprint("i", i), "", 1)
		}
		for range 8 {
			s.settle()
			if p := s.locks[0]; p != nil {
				p.Stalled = []int{0}
				s.publish(p)
			}
			if got, limit := len(s.shards[0].copies), s.spec.Secondaries+1+maxExtraCopies; got > limit {
				s.t.Fatalf("the failing shard has %d copies, want at most %d", got, limit)
			}
		}
		newcomer := s.start("newcomer", "", 1)
		s.settle()
		if slices.ContainsFunc(s.sorted, func(in *instance) bool { return in.avoidPrimaries }) {
			s.t.Error("an instance is avoided because of the failing shard")
		}
		if got, want := s.instances[newcomer.id].primaries, len(s.shards)/9; got < want {
			s.t.Errorf("a new instance has %d primaries, want at least %d", got, want)
		}
	})
}

func TestReplicaCountsAreEventuallyBalanced(t *testing.T) {
	forSeeds(t, 12, func(s *simulation) {
		s.startGroup(3, 0)
		for i := range 4 {
			s.start(fmt.Sprint("new", i), "", 1)
			s.settle()
		}
		s.run(2 * evenOutDelay)
		var sizes []int
		for _, p := range s.processes {
			sizes = append(sizes, p.copies())
		}
		if limit := max(2, int(tolerance*s.sorted[0].fairSize)); slices.Max(sizes)-slices.Min(sizes) > limit {
			s.t.Errorf("copies by instance = %v, want a difference of at most %d", sizes, limit)
		}
	})
}

func TestPlannerChangesOnlyAffectedShards(t *testing.T) {
	s := newSimulation(t, Spec{Shards: 2000, Secondaries: 1}, 1)
	s.startGroup(40, 4)
	lost := s.instances[s.processes[0].id]
	heirs := make(map[int]*instance)
	for _, n := range lost.held.list {
		for _, c := range s.shards[n].copies {
			if s.shards[n].primary == lost && c.instance != lost {
				heirs[n] = c.instance
			}
		}
	}
	s.kill(s.processes[0])
	s.step()
	distinct := make(map[*instance]bool)
	for n, heir := range heirs {
		if distinct[heir] = true; s.shards[n].primary != heir {
			t.Errorf("shard %d did not fail over to its secondary", n)
		}
	}
	if len(distinct) < 15 {
		t.Errorf("%d instances took over %d primaries, want at least 15 instances",
			len(distinct), len(heirs))
	}
	s.run(2 * evenOutDelay)
	if s.checkPlacement(); s.writes > 400 {
		t.Errorf("losing 100 copies caused %d writes, want at most 400", s.writes)
	}
	s.writes = 0
	s.replaceCoordinator()
	if s.settle(); s.writes != 0 {
		t.Errorf("a new coordinator caused %d writes, want 0", s.writes)
	}
}
