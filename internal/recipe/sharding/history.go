package sharding

import (
	"maps"
	"slices"
	"time"
)

const (
	// A name is in a crash loop if this many of its processes have ended within crashLoopWindow.
	crashLoopEnds   = 2
	crashLoopWindow = 10 * time.Minute
	// Its next process must run for twice the time between the last two starts, within these
	// limits, before rebalancing gives it primaries.
	minProbation, maxProbation = 15 * time.Second, 2 * time.Minute

	// replacementDelay is how long an instance waits for a drain to fill it if it joins within
	// evenOutDelay after a drained instance has left, which indicates a rolling replacement.
	replacementDelay = 30 * time.Second
)

// history remembers recent arrivals and departures, and holds back rebalancing that the next one
// would probably undo. It starts anew with each coordinator.
type history struct {
	runs      map[string]*run // by process
	retiredAt time.Time       // when a drained instance last left the group
}

// run is the lifetime of a process, as the coordinator has seen it.
type run struct {
	name          string
	started, seen time.Time
	replaces      bool // it joined during a rolling replacement
	crashed       bool // it was last seen as a suspect
}

// hold records the changes of the group, and sets heldUntil and crashing for the participants in l.
func (h *history) hold(s *State, now time.Time, l *lineup) {
	for id, seat := range s.Seats {
		if _, present := l.participants[id]; !present && len(s.Assignments[id]) == 0 &&
			(seat.Closed || s.participant(&seat.Record).retiring) {
			h.retiredAt = now
		}
	}
	running := h.recordRuns(s, now, l)
	ended := make(map[string][]time.Time) // the starts of the processes that have ended, by name
	crashes := make(map[string]int)       // by name
	for process, r := range h.runs {
		if r.crashed && r.seen.Before(now) { // its session has ended too
			crashes[r.name]++
		}
		if running[process] == "" {
			ended[r.name] = append(ended[r.name], r.started)
		}
	}
	for process, id := range running {
		in, r := l.participants[id], h.runs[process]
		if r.replaces = r.replaces && len(s.Assignments[id]) == 0; r.replaces {
			in.heldUntil = r.started.Add(replacementDelay)
		}
		if until := r.probation(ended[r.name]); now.Before(until) {
			in.heldUntil, in.flapping = until, true
		}
		l.participants[id] = in
	}
	for id, in := range l.participants {
		in.crashing = (in.flapping || in.suspect) && crashes[s.Instances[id].Name] >= crashLoopEnds
		l.participants[id] = in
	}
}

// probation returns the time until which the process counts as part of a crash loop, or zero. ended
// holds the starts of the ended processes with the same name.
func (r *run) probation(ended []time.Time) time.Time {
	if len(ended) < crashLoopEnds || r.name == Unnamed {
		return time.Time{}
	}
	interval := r.started.Sub(slices.MaxFunc(ended, time.Time.Compare))
	return r.started.Add(min(max(2*interval, minProbation), maxProbation))
}

// recordRuns updates h.runs, and returns the registration of each process that is still running.
func (h *history) recordRuns(s *State, now time.Time, l *lineup) (running map[string]string) {
	if h.runs == nil {
		h.runs = make(map[string]*run)
	}
	running = make(map[string]string)
	for id, in := range l.participants {
		record := s.Instances[id]
		if record.Process == "" {
			continue // it is absent
		}
		if h.runs[record.Process] == nil {
			h.runs[record.Process] = &run{name: record.Name, started: now,
				replaces: record.Stateful && now.Before(h.retiredAt.Add(evenOutDelay))}
		}
		r := h.runs[record.Process]
		r.seen, r.crashed = now, in.suspect
		if !in.suspect {
			running[record.Process] = id
		}
	}
	maps.DeleteFunc(h.runs, func(_ string, r *run) bool { return now.Sub(r.seen) > crashLoopWindow })
	return running
}
