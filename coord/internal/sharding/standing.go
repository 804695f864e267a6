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
	Blamed     bool // see blame
}

// Standings returns the group's instances as the coordinator sees them, sorted by ID.
func (s *State) Standings() []Standing {
	participants := new(roster).resolve(s, time.Time{}).participants
	stalled, unloadable := make(map[string][]int), make(map[string][]int)
	for id, in := range participants {
		stalled[id], unloadable[id] = in.stalled, in.unloadable
	}
	forPrimaries, forCopies := blame(stalled), blame(unloadable)
	var all []Standing
	for _, id := range slices.Sorted(maps.Keys(participants)) {
		record, registered := s.Instances[id]
		if !registered {
			record = s.Seats[id].Record
		}
		record.ID = id
		all = append(all, Standing{record, !registered, participants[id].suspect,
			forPrimaries[id] || forCopies[id]})
	}
	return all
}
