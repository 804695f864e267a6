package sharding

import (
	"testing"
	"time"
)

// newSingleShard returns a simulation of one shard with one secondary, and a one-minute grace period.
func newSingleShard(t *testing.T) *simulation {
	s := newSimulation(t, Spec{Shards: 1, Secondaries: 1}, 1)
	s.grace = time.Minute
	return s
}

// startLoaded starts a process that has loaded shard 0, and stores its role as a previous
// coordinator would have. The role takes effect at the next replaceCoordinator.
func (s *simulation) startLoaded(name, zone string, role Role) *process {
	p := s.start(name, zone, 1)
	p.loaded[0] = true
	s.state.Seats[p.id] = Seat{Record: p.Record}
	s.state.Assignments[p.id] = map[int]Assignment{0: {Role: role}}
	return p
}

// expectLoaded checks whether a process has loaded shard 0.
func (s *simulation) expectLoaded(when string, p *process, want bool) {
	s.t.Helper()
	if got := p.loaded[0]; got != want {
		s.t.Fatalf("%s: shard loaded on %s = %t, want %t", when, p.Name, got, want)
	}
}

// The stored assignments do not show which copy a finished move has made surplus, so a new
// coordinator chooses again. The loaded secondary may be the only one with all acknowledged writes.
func TestNewCoordinatorDoesNotReplaceLoadedCopyWithAbsentCopy(t *testing.T) {
	for name, weight := range map[string]int{"active secondary": 1, "draining secondary": 0} {
		t.Run(name, func(t *testing.T) {
			s := newSingleShard(t)
			s.setWeight(s.startLoaded("primary", "a", Primary), 3)
			secondary, absent := s.startLoaded("secondary", "b", Secondary), s.startLoaded("absent", "c", Secondary)
			s.setWeight(secondary, weight)
			s.setWeight(absent, 2) // balancing favors the absent instance
			s.state.Seats[absent.id] = Seat{Record: absent.Record}
			s.expire(absent)
			s.replaceCoordinator()
			s.settle()
			s.expectLoaded("during the grace period", secondary, true)
			s.register(absent)
			s.settle()
			s.expectLoaded("after the absent instance returns", secondary, weight > 0)
		})
	}
}

func TestDrainingSourceStaysLoadedWhileSecondaryIsAbsent(t *testing.T) {
	for _, event := range []string{"secondary returns", "grace period ends"} {
		t.Run(event, func(t *testing.T) {
			s := newSingleShard(t)
			source, secondary := s.startLoaded("source", "a", Primary), s.startLoaded("secondary", "b", Secondary)
			s.replaceCoordinator()
			s.settle()
			s.expire(secondary)
			target := s.start("target", "a", 1)
			s.setWeight(source, 0)
			s.settle()
			s.expectLoaded("during the grace period", target, true)
			s.expectLoaded("during the grace period", source, true)
			if event == "secondary returns" {
				s.register(secondary)
			} else {
				s.run(s.grace)
			}
			s.settle()
			s.expectLoaded("after the "+event, source, false)
		})
	}
}

// A returning copy has missed writes, so the primary needs time to update it.
func TestReturningCopyReplacesLoadedCopyOnlyAfterStableTime(t *testing.T) {
	s := newSingleShard(t)
	s.startLoaded("primary", "a", Primary)
	source := s.startLoaded("source", "b", Secondary)
	s.replaceCoordinator()
	s.settle()
	s.setWeight(source, 0)
	s.start("returning", "c", 1).loaded[0] = true
	s.run(stableTime / 2)
	s.expectLoaded("before stableTime", source, true)
	s.settle()
	s.expectLoaded("after stableTime", source, false)
}

// Without a Replica callback, the source has no data to protect.
func TestStatelessDrainDoesNotWaitForAbsentSecondary(t *testing.T) {
	s := newSingleShard(t)
	source, secondary := s.startLoaded("source", "a", Primary), s.startLoaded("secondary", "b", Secondary)
	s.start("target", "a", 1)
	for _, p := range s.processes {
		p.Stateful = false
		s.publish(p)
	}
	s.replaceCoordinator()
	s.settle()
	s.expire(secondary)
	s.setWeight(source, 0)
	s.settle()
	s.expectLoaded("during the grace period", source, false)
}
