package sharding

import (
	"slices"
	"strconv"
)

// confirmation is the state of the planner's probes of one instance.
//
// The markers of a crashed instance show its copies as loaded until its session expires, so they do
// not justify unloading another copy. When nothing else prevents a drop, the planner therefore
// probes the instances that keep the shard; see Seat.Probe. It drops the copy in the plan that sees
// the first response. That plan also sees every marker that the instance withdrew before it
// responded, so a marker that remains is a confirmation that the copy is ready.
//
// A response counts in that one plan only, and serves all of the instance's shards. An instance has
// at most one probe in flight. If it has crashed, the drop waits until its session expires, and the
// copy that was surplus then stays.
type confirmation struct {
	probe     string // the latest probe; empty if there has been none
	awaited   bool   // the instance has not responded to it yet
	responded bool   // the current plan is the first to see the response
}

// receiveResponses finds the new responses to probes, and schedules the drops that waited for them.
func (p *planner) receiveResponses() {
	for _, in := range p.sorted {
		if in.responded = in.awaited && in.probed == in.probe; !in.responded {
			continue
		}
		in.awaited, p.unbalanced = false, true
		for _, n := range in.held.list {
			p.dirty.add(n)
		}
	}
}

// confirmedElsewhere reports whether shard n may lose its copy on the instance from, because
// another loaded copy has just confirmed that it is ready. Otherwise, it requests a confirmation.
// Only the copies that eligible accepts count.
func (p *planner) confirmedElsewhere(n int, from *instance, eligible func(*shardCopy) bool) bool {
	if !from.stateful {
		return true // without a Replica callback, there is no data to lose
	}
	others := slices.DeleteFunc(slices.Clone(p.shards[n].copies), func(c *shardCopy) bool {
		return c.instance == from || !p.loaded(n, c.instance) || !eligible(c)
	})
	if slices.ContainsFunc(others, func(c *shardCopy) bool { return c.responded }) {
		return true
	}
	for _, c := range others {
		if !c.awaited {
			// A registration cannot contain its own zxid, so no earlier response equals this probe,
			// even one to a previous coordinator.
			c.probe, c.awaited = strconv.FormatInt(int64(c.modified), 16), true
		}
	}
	return false
}

// addProbes adds the planner's probes to the seats. The probe of a suspect takes precedence.
func (l *lineup) addProbes(p *planner) {
	for id, seat := range l.seats {
		if seat.Probe == "" {
			seat.Probe = p.instances[id].probe
			l.seats[id] = seat
		}
	}
}

// Unresponsive returns the sorted names of the registered instances that have not responded to
// their latest probe.
func (s *State) Unresponsive() (names []string) {
	for id, record := range s.Instances {
		if probe := s.Seats[id].Probe; probe != "" && probe != record.Probed {
			names = append(names, record.Name)
		}
	}
	slices.Sort(names)
	return names
}
