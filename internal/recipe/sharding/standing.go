package sharding

import (
	"maps"
	"slices"
	"time"
)

// Standing describes an instance to operators.
type Standing struct {
	Record          // with its ID
	Absent     bool // it has no session, and still has assignments
	Superseded bool // it has not responded since a newer registration took its name
	Blamed     bool // it is at fault for a missed deadline
	// Inherited holds the roles of its predecessors, by shard, until the coordinator has passed
	// them on or assigned them elsewhere.
	Inherited map[int]Role
}

// Standings returns the group's instances as the coordinator sees them, sorted by ID.
func (s *State) Standings() []Standing {
	l := new(roster).resolve(s, time.Time{})
	inherited := s.inheritedRoles(&l)
	var all []Standing
	for _, id := range slices.Sorted(maps.Keys(l.participants)) {
		record, registered := s.record(id)
		in := l.participants[id]
		all = append(all, Standing{record, !registered, in.suspect, in.blamed(), inherited[id]})
	}
	return all
}

// record returns the registration id, or the copy in its seat if the registration has ended.
func (s *State) record(id string) (r Record, registered bool) {
	if r, registered = s.Instances[id]; !registered {
		r = s.Seats[id].Record
	}
	r.ID = id
	return r, registered
}

// inheritedRoles returns the roles that are still stored for ended or superseded registrations, by
// the ID of the successor and by shard.
//
// The coordinator passes them on only when the predecessor's session has ended and the successor
// is healthy, and there may be no coordinator until then. The successor gets its seat afterwards.
func (s *State) inheritedRoles(l *lineup) map[string]map[int]Role {
	successors := make(map[string]string) // by name
	for id, in := range l.participants {
		_, seated := s.Seats[id]
		if name := s.Instances[id].Name; !seated && !in.suspect && name != Unnamed {
			successors[name] = max(successors[name], id)
		}
	}
	inherited := make(map[string]map[int]Role)
	for _, id := range slices.Sorted(maps.Keys(s.Assignments)) {
		record, registered := s.record(id)
		successor := successors[record.Name]
		if successor == "" || registered && !l.participants[id].suspect {
			continue
		}
		if inherited[successor] == nil {
			inherited[successor] = make(map[int]Role)
		}
		for shard, a := range s.Assignments[id] {
			if a.Role != "" && s.Assignments[successor][shard].Role == "" {
				inherited[successor][shard] = a.Role
			}
		}
	}
	return inherited
}
