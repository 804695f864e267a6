package sharding

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"
)

// Unnamed is the name of an instance that has neither a name nor an address. It is not an identity.
const Unnamed = "unnamed"

// Seat is the data of the parent of a registration's assignments. The coordinator writes it after
// the first assignments, which shows the instance that they are complete. It outlives the session,
// so that any coordinator can recognize the instance when it returns.
type Seat struct {
	Record
	// Probe tests whether the instance is still running, in which case it responds by copying the
	// value into its own registration. The value is the ID of a newer registration with the same
	// name, or the planner's request for a confirmation.
	Probe   string  `json:"probe,omitempty"`
	Excused Excuses `json:"excused,omitzero"`
	// Closed is written by an instance that will not return.
	Closed bool `json:"closed,omitempty"`
}

func decodeSeat(data []byte) (s Seat, valid bool) {
	valid = json.Unmarshal(data, &s) == nil && (s.Closed || s.Valid())
	return s, valid
}

// roster turns registrations, which last for one session, into the instances that the planner works
// with. Like the planner, it performs no I/O and reads no clock.
type roster struct {
	// recoveredAt is when all instances will have had time to return after the coordinator itself
	// last lacked contact with the cluster. Until then, a missing instance may merely be late.
	recoveredAt time.Time
	absentSince map[string]time.Time
	history     history
}

// lineup is the result of [roster.resolve]. Its keys are registration IDs.
type lineup struct {
	participants map[string]participant
	heirs        map[string]string // the registration that takes over an ended one's assignments
	seats        map[string]Seat   // the seats that present instances should have
}

// resolve determines the group's instances at the time now.
func (r *roster) resolve(s *State, now time.Time) lineup {
	l := lineup{make(map[string]participant), make(map[string]string), make(map[string]Seat)}
	byAge := slices.SortedFunc(maps.Keys(s.Instances), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.Instances[a].created, s.Instances[b].created), cmp.Compare(a, b))
	})
	current := make(map[string]string) // the latest registration of each process
	newest := make(map[string]string)  // and of each name
	for _, id := range byAge {
		if record := s.Instances[id]; record.Process != "" {
			current[record.Process] = id
			if record.Name != Unnamed {
				newest[record.Name] = id
			}
		}
	}
	returned := make(map[string]bool)
	for id, seat := range s.Seats {
		if heir := current[seat.Process]; heir != "" && heir != id {
			l.heirs[id], returned[heir] = heir, true
		}
	}
	contested := make(map[string]bool) // names whose shards are held by a suspect
	for _, id := range byAge {
		record := s.Instances[id]
		if record.Process == "" {
			l.participants[id] = s.participant(&record)
			continue
		} else if current[record.Process] != id {
			continue
		}
		in, seat := s.participant(&record), Seat{Record: record}
		seat.report = report{Process: record.Process, Weight: record.Weight,
			Unhealthy: record.Unhealthy}
		// A registration that has not been written since a newer one took its name has probably
		// crashed. It keeps its shards, whose locks it holds until its session expires, and its
		// successor waits for them. So a crash loop counts as one instance.
		if rival := newest[record.Name]; rival != "" && rival != id &&
			record.modified < s.Instances[rival].created {
			in.suspect, seat.Probe = true, rival
			if len(s.Assignments[id]) > 0 || returned[id] {
				contested[record.Name] = true
			} else {
				in.weight = 0
			}
		}
		_, seated := s.Seats[id]
		if !seated && !returned[id] && !in.suspect && (contested[record.Name] || record.Unhealthy) {
			in.weight = 0
		} else {
			l.seats[id] = seat
		}
		l.participants[id] = in
	}
	r.resolveAbsent(s, now, &l, func(name string) (heir string) {
		id := newest[name]
		_, seated := s.Seats[id]
		if _, admitted := l.seats[id]; !admitted || seated || returned[id] {
			return ""
		}
		returned[id] = true
		return id
	})
	l.excuse(s)
	r.history.hold(s, now, &l)
	return l
}

// resolveAbsent handles the seats whose process has no registration. Each passes to a restarted
// instance, which claim finds by name, or is reserved until its grace period ends.
func (r *roster) resolveAbsent(
	s *State, now time.Time, l *lineup, claim func(name string) (heir string),
) {
	absentSince := make(map[string]time.Time)
	for _, id := range slices.Sorted(maps.Keys(s.Seats)) {
		seat := s.Seats[id]
		if _, present := l.participants[id]; present || l.heirs[id] != "" || seat.Closed ||
			len(s.Assignments[id]) == 0 {
			continue
		}
		if heir := claim(seat.Name); heir != "" {
			l.heirs[id] = heir
			continue
		}
		absentSince[id] = cmp.Or(r.absentSince[id], now)
		in := s.participant(&seat.Record)
		if in.weight > 0 && now.Before(absentSince[id].Add(seat.Grace)) ||
			seat.Stateful && now.Before(r.recoveredAt) {
			in.absent = true
			l.participants[id] = in
		}
	}
	r.absentSince = absentSince
}

func (s *State) participant(r *Record) participant {
	in := participant{zone: r.Zone, joined: r.created, weight: r.Weight, maxMoves: r.MaxMoves,
		prepare: r.Prepare, stalled: r.Stalled, unloadable: r.Unloadable, unhealthy: r.Unhealthy,
		unstablePrimaries: r.UnstablePrimaries, unstableCopies: r.UnstableCopies,
		stateful: r.Stateful, retiring: r.Weight == 0 || s.Drained[r.Name],
		maxCopies: r.MaxCopies, modified: r.modified, probed: r.Probed}
	if r.Unhealthy || in.retiring {
		in.weight = 0
	}
	return in
}

// apply brings the planner's instances into line with l.
func (l *lineup) apply(p *planner) {
	for id, in := range l.participants {
		p.setInstance(id, in)
	}
	for _, in := range slices.Clone(p.sorted) {
		if _, ok := l.participants[in.id]; !ok {
			p.removeInstance(in.id, l.heirs[in.id])
		}
	}
}

// restore gives a new planner the instances in l and their stored assignments.
func (l *lineup) restore(p *planner, s *State) {
	l.apply(p)
	for _, id := range slices.Sorted(maps.Keys(s.Assignments)) {
		p.restore(cmp.Or(l.heirs[id], id), s.Assignments[id])
	}
}
