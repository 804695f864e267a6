package sharding

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// checkLimits checks a plan against the instances' limits, before its changes are stored.
func (s *simulation) checkLimits(changes []slot, heirs map[string]string) {
	s.t.Helper()
	if len(changes) == 0 {
		return
	}
	unassigned := slices.IndexFunc(s.shards, func(p placement) bool { return len(p.copies) == 0 })
	for _, at := range changes {
		in, role := s.instances[at.id], s.assignment(at).Role
		had := s.state.Assignments[at.id][at.shard].Role != "" || s.Loaded(at.shard, at.id)
		for id, heir := range heirs {
			if _, inherited := s.state.Assignments[id][at.shard]; inherited && heir == at.id {
				if had = true; role == "" && len(s.shards[at.shard].copies) == 0 {
					s.t.Fatalf("%v did not get its predecessor's copy", at)
				}
			}
		}
		if role == "" || had {
			continue
		}
		if count := len(in.held.list); in.maxCopies > 0 && count > in.maxCopies {
			s.t.Fatalf("%v is one of %d copies, want at most %d", at, count, in.maxCopies)
		}
		if role == Secondary && unassigned >= 0 {
			s.t.Fatalf("%v became a secondary while shard %d had no primary", at, unassigned)
		}
	}
	for n, shard := range s.shards {
		for _, c := range shard.copies {
			if c.canLead() && s.Loaded(n, c.id) && (shard.primary == nil || !shard.primary.canLead()) {
				s.t.Fatalf("shard %d has no primary, although %s has loaded it", n, c.id)
			}
		}
	}
}

// awaitQuiet waits until the planner has stopped changing assignments. Moves can follow each other
// with pauses, because each waits for the capacity that the previous one frees.
func (s *simulation) awaitQuiet() {
	s.t.Helper()
	for range 100 {
		writes := s.writes
		if s.settle(); s.writes == writes {
			return
		}
	}
	s.t.Fatal("the planner keeps moving shards")
}

// checkShortages is like checkPlacement for a group that may lack capacity. Each missing copy and
// each unfinished drain must be due to the limits, and be reported.
func (s *simulation) checkShortages() {
	s.t.Helper()
	var want []Shortage
	for n, shard := range s.shards {
		// expect requires that all instances in the acceptable zones are full.
		expect := func(x Shortage, acceptable func(zone string) bool) {
			blocked := false
			for _, in := range s.sorted {
				if in.weight == 0 || !acceptable(in.zone) {
					continue
				}
				if blocked = true; in.maxCopies == 0 || len(in.held.list) < in.maxCopies {
					s.t.Fatalf("%+v remains, although %s has capacity", x, in.id)
				}
			}
			if blocked {
				want = append(want, x)
			}
		}
		zones := s.zonesOf(n)
		if shard.move != nil || len(zones) != len(shard.copies) || len(zones) > s.spec.Secondaries+1 ||
			s.serving[n] != (len(zones) > 0) {
			s.t.Fatalf("shard %d is %+v, want no move or surplus copy, and a ready primary", n, shard)
		}
		if len(zones) == 0 {
			expect(Shortage{n, reasonUnserved, ""}, func(string) bool { return true })
		} else if len(zones) <= s.spec.Secondaries {
			expect(Shortage{n, reasonReplicate, ""}, func(zone string) bool { return !zones[zone] })
		}
		for _, c := range shard.copies {
			if c.draining() {
				expect(Shortage{n, reasonDrain, s.registered[c.id].Name},
					func(zone string) bool { return zone == c.zone || !zones[zone] })
			}
		}
	}
	got := s.reportedShortages()
	if len(got) != len(want) || slices.ContainsFunc(want,
		func(x Shortage) bool { return !slices.Contains(got, x) }) {
		s.t.Fatalf("shortages = %v, want %v", got, want)
	}
}

func (s *simulation) reportedShortages() []Shortage {
	return s.state.shortages(newPlanner(s.spec, s))
}

func (s *simulation) expectShortages(want ...Shortage) {
	s.t.Helper()
	if got := s.reportedShortages(); !slices.Equal(got, want) {
		s.t.Fatalf("shortages = %v, want %v", got, want)
	}
}

// expectReplicated requires that each shard is served, and loaded only on instances with a weight,
// as often as the Spec says.
func (s *simulation) expectReplicated(when string) {
	s.t.Helper()
	s.checkShortages()
	if got := s.reportedShortages(); len(got) > 0 {
		s.t.Fatalf("%s: shortages = %v, want none", when, got)
	}
	for n := range s.shards {
		if got := len(slices.Collect(s.loadedBy(n))); got != s.spec.Secondaries+1 {
			s.t.Fatalf("%s: shard %d has %d copies, want %d", when, n, got, s.spec.Secondaries+1)
		}
	}
}

// startStaggered starts instances in the given zones, and lets each take its shards before the next
// one starts.
func (s *simulation) startStaggered(perZone int, zones ...string) {
	for i := range perZone * len(zones) {
		zone := zones[i%len(zones)]
		s.start(fmt.Sprint(zone, i), zone, 1)
		s.run(time.Second)
		if s.rng.IntN(4) == 0 {
			s.replaceCoordinator()
		}
	}
	s.run(2 * evenOutDelay)
}

// The limit is the smallest that the guide allows.
func TestGroupThatIsSizedForLossOfZoneStaysReplicated(t *testing.T) {
	forSeeds(t, longtest.Pick[uint64](12, 200), func(s *simulation) {
		zones := []string{"a", "b", "c", "d", "e"}[:s.spec.Secondaries+2+s.rng.IntN(2)]
		perZone := 1 + s.rng.IntN(3)
		survivors := perZone * (len(zones) - 1)
		s.maxCopies = (len(s.shards)*(s.spec.Secondaries+1) + survivors - 1) / survivors
		s.startStaggered(perZone, zones...)
		s.expectReplicated("after the start")
		s.checkPlacement()

		lost := slices.DeleteFunc(slices.Clone(s.processes), func(p *process) bool { return p.Zone != "a" })
		if s.rng.IntN(2) == 0 {
			for _, p := range lost {
				s.setWeight(p, 0)
			}
			s.run(2 * evenOutDelay)
			s.expectReplicated("after the drain of a zone")
		}
		for _, p := range lost {
			s.kill(p)
		}
		s.run(2 * evenOutDelay)
		s.expectReplicated("after the loss of a zone")

		s.startStaggered(perZone, "a")
		s.expectReplicated("after the zone's return")
		s.checkPlacement()
	})
}

func TestRollingReplacementOfFullInstances(t *testing.T) {
	for secondaries := range 3 {
		s := newSimulation(t, Spec{Shards: 12, Secondaries: secondaries}, 1)
		s.maxCopies = 4 * (secondaries + 1)
		s.startStaggered(1, "a", "b", "c")
		for i, p := range slices.Clone(s.processes) {
			s.setWeight(p, 0)
			s.run(time.Minute)
			if s.checkShortages(); secondaries < 2 && p.copies() != s.maxCopies {
				t.Fatalf("a drain without capacity left %d copies, want %d", p.copies(), s.maxCopies)
			}
			s.start(fmt.Sprint("new", i), p.Zone, 1)
			s.run(time.Minute)
			s.expectReplicated("after a replacement")
			s.kill(p)
		}
	}
}

func TestOtherInstancesShareWhatSmallInstanceCannotHold(t *testing.T) {
	for secondaries := range 2 {
		s := newSimulation(t, Spec{Shards: 60, Secondaries: secondaries}, 1)
		for _, limit := range []int{0, 6 * (secondaries + 1), 60, 0} {
			s.maxCopies = limit
			s.start(fmt.Sprint("i", len(s.processes)), "", 1)
			s.run(2 * evenOutDelay)
		}
		var got []int
		for _, p := range s.processes {
			got = append(got, s.instances[p.id].primaries)
		}
		if want := []int{18, 6, 18, 18}; !slices.Equal(got, want) {
			t.Errorf("%d secondaries: primaries = %v, want %v", secondaries, got, want)
		}
	}
}

// newTwoShards returns a simulation in which each process can hold one of two shards.
func newTwoShards(t *testing.T, secondaries int) *simulation {
	s := newSimulation(t, Spec{Shards: 2, Secondaries: secondaries}, 1)
	s.maxCopies = 1
	return s
}

func TestMoveToFullTargetSurvivesChangeOfCoordinator(t *testing.T) {
	s := newSimulation(t, Spec{Shards: 1}, 1)
	s.maxCopies = 1
	source := s.startSettled("source", "a", Primary)
	target := s.start("target", "b", 1)
	target.cannotLoad = true
	s.setWeight(source, 0)
	s.settle()
	s.replaceCoordinator()
	s.settle()
	if a := s.state.Assignments[target.id][0]; a.Becomes != Primary {
		t.Fatalf("the target's assignment = %+v, want the move to continue", a)
	}
	s.expectShortages()
	target.cannotLoad = false
	s.settle()
	s.expectLoaded("after the move", source, false)
}

func TestSurplusCopyCountsUntilItIsDropped(t *testing.T) {
	s := newTwoShards(t, 0)
	primary := s.startSettled("primary", "a", Primary)
	primary.silent = true // delays the drop
	returning := s.start("returning", "b", 1)
	returning.loaded[0] = true
	s.settle()
	s.expectShortages(Shortage{1, reasonUnserved, ""})
	primary.silent = false
	s.settle()
	if got := s.holder(1); got != returning.id {
		t.Errorf("primary of the other shard = %q, want %q", got, returning.id)
	}
}

func TestFailingPrimaryWaitsForCapacityAndThenGetsItFirst(t *testing.T) {
	for _, callback := range []string{"Replica", "Primary"} {
		t.Run(callback, func(t *testing.T) {
			s := newTwoShards(t, 1)
			s.startSettled("healthy", "a", Primary)
			broken := s.start("broken", "b", 1)
			if broken.cannotLoad = callback == "Replica"; broken.cannotLoad {
				broken.Unloadable = []int{1}
			} else {
				broken.cannotLead, broken.Stalled = true, []int{1}
			}
			s.publish(broken)
			s.settle()
			s.expectShortages(Shortage{0, reasonReplicate, ""}, Shortage{1, reasonUnserved, ""})
			spare := s.start("spare", "c", 1)
			s.settle()
			if got := s.holder(1); got != spare.id {
				t.Errorf("primary of the failing shard = %q, want %q", got, spare.id)
			}
		})
	}
}

func TestShardOfUnhealthyInstanceWaitsForCapacity(t *testing.T) {
	s := newTwoShards(t, 0)
	sick := s.startSettled("sick", "a", Primary)
	s.start("other", "b", 1)
	s.settle()
	sick.Unhealthy = true
	s.publish(sick)
	s.settle()
	s.expectLoaded("without capacity", sick, true)
	s.expectShortages(Shortage{0, reasonUnserved, ""})
}

func TestReservedShardIsNoShortage(t *testing.T) {
	s := newTwoShards(t, 0)
	s.grace = time.Minute
	absent := s.startSettled("absent", "a", Primary)
	s.start("other", "b", 1)
	s.settle()
	s.kill(absent)
	s.settle()
	s.expectShortages()
	s.run(s.grace)
	s.expectShortages(Shortage{0, reasonUnserved, ""})
}

// The copy is surplus because it has missed a deadline, but it has the data.
func TestDrainKeepsUnstableCopyWithoutCapacity(t *testing.T) {
	s := newTwoShards(t, 1)
	s.startLoaded("primary", "a", Primary)
	source := s.startSettled("source", "b", Secondary)
	s.start("full", "c", 1)
	s.settle()
	source.Unloadable, source.UnstableCopies = []int{0}, []int{0}
	s.setWeight(source, 0)
	s.settle()
	s.expectLoaded("without capacity", source, true)
}

func TestFullSecondaryIsPromoted(t *testing.T) {
	for _, event := range []string{"primary stalls", "primary crashes while the secondary loads"} {
		t.Run(event, func(t *testing.T) {
			s := newSimulation(t, Spec{Shards: 1, Secondaries: 1}, 1)
			s.maxCopies = 1
			primary := s.startLoaded("primary", "a", Primary)
			primary.cannotLead = true
			s.replaceCoordinator()
			secondary := s.start("secondary", "b", 1)
			secondary.cannotLoad = event != "primary stalls"
			s.settle()
			if secondary.cannotLoad {
				s.kill(primary)
			} else {
				primary.Stalled = []int{0}
				s.publish(primary)
			}
			s.expectShortages()
			s.settle()
			if got := s.state.Assignments[secondary.id][0].Role; got != Primary {
				t.Errorf("the secondary's role = %q, want %q", got, Primary)
			}
		})
	}
}

func TestLimitsReplaceWeightsIfAllInstancesAreFull(t *testing.T) {
	s := newSimulation(t, Spec{Shards: 12, Secondaries: 1}, 1)
	for _, limit := range []int{12, 6} {
		s.maxCopies = limit
		s.start(fmt.Sprint("limit", limit), "", 1)
		s.settle()
	}
	if got := s.instances[s.processes[1].id].primaries; got != 4 {
		t.Errorf("the instance with a third of the capacity has %d of 12 primaries, want 4", got)
	}
}

// Only the zone c has capacity, but it already has shard 2.
func TestCapacityIsMovedToZoneThatNeedsIt(t *testing.T) {
	for _, draining := range []bool{false, true} {
		s := newSimulation(t, Spec{Shards: 3, Secondaries: 1}, 1)
		s.maxCopies = 2
		place := func(zone string, weight int, roles map[int]Assignment) {
			p := s.start(zone, zone, weight)
			s.state.Seats[p.id], s.state.Assignments[p.id] = Seat{Record: p.Record}, roles
			for n := range roles {
				p.loaded[n] = true
			}
		}
		place("a", 1, map[int]Assignment{0: {Role: Primary}, 1: {Role: Secondary}})
		place("b", 1, map[int]Assignment{0: {Role: Secondary}, 1: {Role: Primary}})
		place("c", 1, map[int]Assignment{2: {Role: Primary}})
		if draining {
			place("d", 0, map[int]Assignment{2: {Role: Secondary}})
		}
		s.replaceCoordinator()
		s.awaitQuiet()
		s.expectReplicated(fmt.Sprint("draining = ", draining))
		if s.loads != 2 {
			t.Errorf("draining = %t: loaded %d copies, want 2", draining, s.loads)
		}
	}
}
