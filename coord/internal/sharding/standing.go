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
}

// Standings returns the group's instances as the coordinator sees them, sorted by ID.
func (s *State) Standings() []Standing {
	participants := new(roster).resolve(s, time.Time{}).participants
	var all []Standing
	for _, id := range slices.Sorted(maps.Keys(participants)) {
		record, registered := s.Instances[id]
		if !registered {
			record = s.Seats[id].Record
		}
		record.ID = id
		in := participants[id]
		all = append(all, Standing{record, !registered, in.suspect, in.blamed()})
	}
	return all
}
