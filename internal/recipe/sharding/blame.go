package sharding

import "slices"

// A shard that fails on several instances is probably at fault itself, so a missed deadline counts
// against an instance only if no other instance has missed it for the same shard.

// Excuses lists, in ascending order, the missed deadlines of an instance that another instance has
// missed too. They are stored in its seat, because the other instance's report can end first.
type Excuses struct {
	Primaries []int `json:"primaries,omitempty"`
	Copies    []int `json:"copies,omitempty"`
}

func (a Excuses) equal(b Excuses) bool {
	return slices.Equal(a.Primaries, b.Primaries) && slices.Equal(a.Copies, b.Copies)
}

// failureCounts holds the number of instances that have failed on each shard.
type failureCounts map[int]int

func countFailures(byInstance map[string][]int) failureCounts {
	counts := make(failureCounts)
	for _, shards := range byInstance {
		for _, n := range shards {
			counts[n]++
		}
	}
	return counts
}

// excuse returns those of an instance's failed shards that are shared or were already excused.
func (c failureCounts) excuse(failed, excused []int) []int {
	return slices.DeleteFunc(slices.Clone(failed),
		func(n int) bool { return c[n] == 1 && !contains(excused, n) })
}

// blames reports whether an instance is at fault for one of its failed shards.
func (c failureCounts) blames(failed, excused []int) bool {
	return len(c.excuse(failed, excused)) < len(failed)
}

// excuse updates the excuses of the participants and their seats.
func (l *lineup) excuse(s *State) {
	stalled, unloadable := make(map[string][]int), make(map[string][]int)
	for id, in := range l.participants {
		stalled[id], unloadable[id] = in.stalled, in.unloadable
	}
	sharedStalls, sharedLoads := countFailures(stalled), countFailures(unloadable)
	for id, in := range l.participants {
		stored := s.Seats[id].Excused
		in.excused = Excuses{sharedStalls.excuse(in.stalled, stored.Primaries),
			sharedLoads.excuse(in.unloadable, stored.Copies)}
		l.participants[id] = in
		if seat, ok := l.seats[id]; ok {
			seat.Excused = in.excused
			l.seats[id] = seat
		}
	}
}

// blamed reports whether the participant has reported a missed deadline that is not excused.
func (a *participant) blamed() bool {
	return len(a.excused.Primaries) < len(a.stalled) || len(a.excused.Copies) < len(a.unloadable)
}
