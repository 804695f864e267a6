package sharding

import (
	"slices"
	"testing"
	"time"
)

// Each case prepares a shard from which the source's copy is about to be dropped.
var pendingDrops = map[string]struct {
	secondaries int
	prepare     func(*simulation) (source *process)
}{
	"move of the primary": {0, func(s *simulation) *process {
		source := s.startSettled("source", "a", Primary)
		s.start("target", "b", 1)
		s.setWeight(source, 0)
		return source
	}},
	"move of a secondary": {1, func(s *simulation) *process {
		s.startLoaded("primary", "a", Primary)
		source := s.startSettled("source", "b", Secondary)
		s.start("target", "b", 1)
		s.setWeight(source, 0)
		return source
	}},
	"scale-down to fewer zones": {1, func(s *simulation) *process {
		s.startLoaded("primary", "a", Primary)
		source := s.startSettled("source", "b", Secondary)
		s.setWeight(source, 0)
		return source
	}},
	"return of a replaced copy": {0, func(s *simulation) *process {
		s.startSettled("primary", "a", Primary)
		source := s.start("source", "b", 0)
		source.loaded[0] = true
		return source
	}},
}

// startSettled is like startLoaded, but also lets the stored roles take effect.
func (s *simulation) startSettled(name, zone string, role Role) *process {
	p := s.startLoaded(name, zone, role)
	s.replaceCoordinator()
	s.settle()
	return p
}

// silenceOthers sets whether all processes except p ignore probes, and returns them.
func (s *simulation) silenceOthers(p *process, silent bool) []*process {
	others := slices.DeleteFunc(slices.Clone(s.processes), func(x *process) bool { return x == p })
	for _, x := range others {
		x.silent = silent
	}
	return others
}

func TestLastCopySurvivesCrashOfOtherInstances(t *testing.T) {
	for name, c := range pendingDrops {
		t.Run(name, func(t *testing.T) {
			s := newSimulation(t, Spec{Shards: 1, Secondaries: c.secondaries}, 1)
			source := c.prepare(s)
			crashed := s.silenceOthers(source, true)
			s.settle()
			s.expectLoaded("without a confirmation", source, true)
			s.replaceCoordinator()
			s.settle()
			s.expectLoaded("under a new coordinator", source, true)
			for _, p := range crashed {
				s.kill(p)
			}
			s.settle()
			if got := s.holder(0); got != source.id {
				t.Errorf("primary after the expiry = %q, want the source %q", got, source.id)
			}
		})
	}
}

func TestLateConfirmationCompletesDrop(t *testing.T) {
	for name, c := range pendingDrops {
		t.Run(name, func(t *testing.T) {
			s := newSimulation(t, Spec{Shards: 1, Secondaries: c.secondaries}, 1)
			source := c.prepare(s)
			others := s.silenceOthers(source, true)
			s.run(time.Minute)
			s.expectLoaded("without a confirmation", source, true)
			others[0].silent = false
			s.run(time.Second)
			s.expectLoaded("after one confirmation", source, false)
		})
	}
}

func TestConfirmationDoesNotJustifyLaterDrop(t *testing.T) {
	for _, newCoordinator := range []bool{false, true} {
		s := newSimulation(t, Spec{Shards: 1}, 1)
		primary := s.startSettled("primary", "a", Primary)
		first := s.start("first", "b", 0)
		first.loaded[0] = true
		s.settle()
		s.expectLoaded("after a confirmation", first, false)
		if newCoordinator {
			s.replaceCoordinator()
		}
		primary.silent = true
		second := s.start("second", "c", 0)
		second.loaded[0] = true
		s.settle()
		s.expectLoaded("after the primary's crash", second, true)
	}
}

func TestFailingShardKeepsCopiesUntilOneConfirms(t *testing.T) {
	s := newSimulation(t, Spec{Shards: 1}, 1)
	s.poisoned[0] = true
	for _, name := range []string{"a", "b", "c", "d"} {
		s.start(name, "", 1).silent = true
	}
	const limit = 1 + maxExtraCopies
	for range limit + 1 {
		s.settle()
		s.locks[0].Stalled = []int{0}
		s.publish(s.locks[0])
	}
	s.settle()
	if s.loads != limit {
		t.Fatalf("loads without a confirmation = %d, want %d", s.loads, limit)
	}
	s.silenceOthers(nil, false)
	s.settle()
	if s.loads != limit+1 {
		t.Errorf("loads after a confirmation = %d, want %d", s.loads, limit+1)
	}
}

// The marker of a dropped copy remains until its instance has seen the drop. If the shard moves
// back meanwhile, that marker must not justify unloading the source.
func TestStaleMarkerDoesNotJustifyDrop(t *testing.T) {
	s := newSimulation(t, Spec{Shards: 1, Secondaries: 1}, 1)
	s.startLoaded("primary", "a", Primary)
	source := s.startSettled("source", "b", Secondary)
	target := s.start("target", "b", 1)
	s.settle()
	s.expectLoaded("before the move", target, false)

	target.loaded[0], target.cannotLoad = true, true
	s.setWeight(source, 0)
	s.run(time.Second)
	target.loaded[0] = false
	s.dirty.add(0)
	s.settle()
	s.expectLoaded("while the target is loading", source, true)

	target.cannotLoad = false
	s.settle()
	s.expectLoaded("after the move", source, false)
}
