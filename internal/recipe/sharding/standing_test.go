package sharding

import (
	"maps"
	"testing"
)

func TestSuccessorInheritsRolesUntilItIsAssignedThem(t *testing.T) {
	for name, c := range map[string]struct {
		name   string
		change func(s *State, successor *process)
		want   map[int]Role
	}{
		"no assignment yet": {"a", func(*State, *process) {}, map[int]Role{0: Primary, 1: Secondary}},
		"coordinator failed halfway": {"a", func(s *State, p *process) {
			s.Assignments[p.id] = map[int]Assignment{0: {Role: Primary}}
		}, map[int]Role{1: Secondary}},
		"separate instance with the same name": {"a", func(s *State, p *process) {
			s.Seats[p.id] = Seat{Record: p.Record}
		}, nil},
		"no name": {Unnamed, func(*State, *process) {}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSimulation(t, Spec{Shards: 2, Secondaries: 1}, 1)
			old := s.startLoaded(c.name, "", Primary)
			s.state.Assignments[old.id][1] = Assignment{Role: Secondary}
			s.kill(old)
			successor := s.start(c.name, "", 1)
			c.change(s.state, successor)
			standings := s.state.Standings()
			if len(standings) != 1 || !maps.Equal(standings[0].Inherited, c.want) {
				t.Errorf("standings = %+v, want one that inherits %v", standings, c.want)
			}
		})
	}
}
