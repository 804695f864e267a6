package sharding

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// simulation plays the instances: each step completes the assignments of the previous one.
type simulation struct {
	*planner
	t      *testing.T
	clock  time.Time
	stored map[slot]Assignment
	done   map[slot]Role   // assignments that the instances have carried out
	broken map[string]bool // instances that never become warm
	writes int
}

func newSimulation(t *testing.T, spec Spec) *simulation {
	s := &simulation{t: t, clock: time.Unix(1, 0), stored: make(map[slot]Assignment),
		done: make(map[slot]Role), broken: make(map[string]bool)}
	s.planner = newPlanner(spec, s)
	return s
}

func (s *simulation) Warm(n int, id string) bool { return s.done[slot{id, n}] != "" }

func (s *simulation) holder(n int) string {
	if in := s.shards[n].primary; in != nil && s.done[slot{in.id, n}] == Primary {
		return in.id
	}
	return ""
}

func (s *simulation) join(id, zone string, weight int) {
	s.setInstance(id, Record{Endpoint: Endpoint{Zone: zone}, Weight: weight, MaxMoves: 3,
		Prepare: time.Minute, Handover: time.Second})
}

// step plans once, checks the invariants and reports whether any assignment has changed.
func (s *simulation) step() (changed bool) {
	s.t.Helper()
	s.clock = s.clock.Add(time.Millisecond)
	s.plan(s.clock)
	for _, at := range s.takeChanges() {
		a := s.assignment(at)
		if a == s.stored[at] {
			continue
		}
		planned := a.Reason == reasonDrain || a.Reason == reasonRebalance
		if a.Role == Primary && planned && !s.Warm(at.shard, at.id) {
			s.t.Fatalf("%v was promoted before it was warm", at)
		}
		s.stored[at], changed = a, true
		s.writes++
		if !s.broken[at.id] {
			s.done[at] = a.Role
			s.dirty.add(at.shard)
		}
	}
	for _, in := range s.order {
		if in.moves < 0 || in.moves > in.maxMoves {
			s.t.Fatalf("%s takes part in %d moves", in.id, in.moves)
		}
	}
	return changed
}

func (s *simulation) settle() {
	s.t.Helper()
	for i := 0; s.step(); i++ {
		if i > 5000 {
			s.t.Fatal("the planner does not converge")
		}
	}
}

// failOverCoordinator replaces the planner with one that knows only the stored assignments.
func (s *simulation) failOverCoordinator() {
	old := s.order
	s.planner = newPlanner(s.spec, s)
	for _, in := range old {
		s.join(in.id, in.zone, in.weight)
	}
	stored := make(map[string]map[int]Assignment)
	for at, a := range s.stored {
		if stored[at.id] == nil {
			stored[at.id] = make(map[int]Assignment)
		}
		stored[at.id][at.shard] = a
	}
	s.restore(stored, s.clock)
}

func (s *simulation) checkPlacement() {
	s.t.Helper()
	total := 0
	for _, in := range s.order {
		total += in.weight
	}
	if total == 0 {
		return
	}
	for _, in := range s.order {
		share, got := len(s.shards)*in.weight, len(in.primaries.list)
		if got < share/total || got > (share+total-1)/total ||
			in.weight == 0 && len(in.secondaries.list) > 0 {
			s.t.Fatalf("%s has weight %d of %d, %d primaries and %d secondaries", in.id, in.weight,
				total, got, len(in.secondaries.list))
		}
	}
	for n, shard := range s.shards {
		zones := map[string]bool{shard.primary.zone: true}
		for _, in := range shard.secondaries {
			zones[in.zone] = true
		}
		want := min(s.spec.Secondaries+1, len(s.zones))
		if shard.move != nil || len(zones) != want || len(shard.secondaries) != want-1 ||
			s.stored[slot{shard.primary.id, n}].Role != Primary {
			s.t.Fatalf("shard %d is %+v, want %d replicas in different zones", n, shard, want)
		}
	}
}

func TestPlannerConvergesAfterRandomChanges(t *testing.T) {
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 1))
		s := newSimulation(t, Spec{Shards: 1 + rng.IntN(90), Secondaries: rng.IntN(3)})
		for i := range 40 {
			switch k := rng.IntN(6); {
			case k < 3 || len(s.order) == 0:
				s.join(fmt.Sprint("i", i), []string{"a", "b", "c", ""}[rng.IntN(4)], 1+rng.IntN(3))
			case k == 3:
				s.removeInstance(s.order[rng.IntN(len(s.order))].id)
			case k == 4:
				s.setWeight(s.order[rng.IntN(len(s.order))], rng.IntN(3))
			default:
				s.failOverCoordinator()
			}
			if rng.IntN(2) == 0 { // the next change interrupts the moves
				s.step()
				continue
			}
			s.settle()
			s.checkPlacement()
		}
	}
}

func TestPlannerChangesOnlyAffectedShards(t *testing.T) {
	s := newSimulation(t, Spec{Shards: 2000, Secondaries: 1})
	for i := range 40 {
		s.join(fmt.Sprint("i", i), fmt.Sprint(i%4), 1)
	}
	s.settle()
	lost := s.order[0]
	heirs := make(map[int]*instance)
	for _, n := range lost.primaries.list {
		heirs[n] = s.shards[n].secondaries[0]
	}
	s.writes = 0
	s.removeInstance(lost.id)
	s.plan(s.clock)
	distinct := make(map[*instance]bool)
	for n, heir := range heirs {
		distinct[heir] = true
		if s.shards[n].primary != heir {
			t.Errorf("shard %d did not fail over to its secondary", n)
		}
	}
	if len(distinct) < 15 {
		t.Errorf("only %d instances took over %d primaries", len(distinct), len(heirs))
	}
	s.settle()
	s.checkPlacement()
	if s.writes > 400 {
		t.Errorf("losing 100 replicas caused %d writes", s.writes)
	}
	s.writes = 0
	s.failOverCoordinator()
	if s.settle(); s.writes != 0 {
		t.Errorf("a new coordinator caused %d writes", s.writes)
	}
}

func TestPlannerAvoidsInstanceThatMissesDeadlines(t *testing.T) {
	s := newSimulation(t, Spec{Shards: 6})
	s.broken["broken"] = true
	for _, id := range []string{"a", "b", "broken"} {
		s.join(id, "", 1)
	}
	s.settle()
	s.setWeight(s.instances["a"], 0)
	for range 5 {
		s.clock = s.clock.Add(40 * time.Second)
		s.settle()
	}
	for n := range s.shards {
		if holder := s.holder(n); holder != "b" {
			t.Errorf("shard %d is held by %q", n, holder)
		}
	}
}

// TestShardOf pins the hash to the test vectors in docs/sharding.md, and checks its distribution.
func TestShardOf(t *testing.T) {
	got := []int{ShardOf("", 10_000), ShardOf("a", 10_000), ShardOf("foobar", 10_000)}
	if !slices.Equal(got, []int{641, 864, 233}) {
		t.Errorf("test vectors = %v", got)
	}
	counts := make([]int, 64)
	for i := range 64_000 {
		counts[ShardOf(fmt.Sprint("user-", i), 64)]++
	}
	if slices.Min(counts) < 850 || slices.Max(counts) > 1150 {
		t.Errorf("uneven distribution: %v", counts)
	}
}
