package coord

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/tiers/strong"
)

const (
	// comingFor limits the time between accepting a vote and joining the Raft configuration.
	comingFor = 15 * time.Second
	// leavesAlone is how long the leader waits for other instances that stop at the same time.
	leavesAlone = 500 * time.Millisecond
	// While a voter is stopping, voterGrace replaces Config.ReplaceAfter, and a successor that is
	// unreachable for successorGrace is no longer waited for.
	voterGrace     = time.Second
	successorGrace = 3 * time.Second
	// reportGrace is the time that instances unknown to a census get to report by themselves.
	reportGrace = 3 * callEvery
	// reportEach is added to the report interval per instance, which bounds the total report rate.
	reportEach = 20 * time.Millisecond
	// maxReports limits the instances that a leader tracks.
	maxReports = 2000
	// maxMissing limits the unreachable instances that a handover error names.
	maxMissing = 8
)

// report is the leader's record of an instance.
type report struct {
	card
	first, last time.Time // first and latest contact
	asked       time.Time // when it accepted a vote that it has not received yet, or zero
	// silent is set if it became unreachable after the latest contact.
	silent bool
	// tried is when the leader last requested that it take a vote.
	tried time.Time

	// These fields are zero unless the instance is stopping.
	leaves   time.Time // when the leader learned of the shutdown
	deadline time.Time // when the instance abandons the handover
	released bool      // its removal is committed
}

// every returns the interval at which instances report. The caller holds mu.
func (s *steward) every() time.Duration {
	return max(tendEvery, time.Duration(len(s.reports))*reportEach)
}

// note records an instance's card and fills in the leader's fields of the response. It does nothing
// unless this member is the leader.
func (s *steward) note(x, answer *card) {
	if !s.member.strong.Leads() || x.Cluster != "" && x.Cluster != answer.Cluster {
		return
	}
	isMember := slices.ContainsFunc(s.member.strong.Servers(),
		func(m strong.Server) bool { return m.Name == x.Name })
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	answer.Again = s.every()
	r := s.reports[x.Name]
	if r == nil {
		maps.DeleteFunc(s.reports, func(_ string, r *report) bool { return r.Address == x.Address })
		if len(s.reports) >= maxReports && !x.Votes {
			return
		}
		r = &report{first: now}
		s.reports[x.Name] = r
	}
	r.card, r.last, r.silent = *x, now, false
	switch {
	case !x.Leaves:
		r.leaves, r.deadline, r.released = time.Time{}, time.Time{}, false
	case r.leaves.IsZero():
		r.leaves, r.deadline = now, now.Add(cmp.Or(x.Remaining, legacyHandover))
		wakeUp(s.wake)
	}
	answer.Released = !isMember && r.released
	answer.Out = answer.Released || !isMember && !x.Votes
	if isMember && !x.Leaves && x.Name != s.member.cfg.Name {
		answer.Peers = s.peerAddresses()
	}
}

// observation is the input for one step of the steward.
type observation struct {
	fleet.View
	// draining is set while a voter is stopping.
	draining bool
	// stray names a non-voting member to remove because it is stopping or down.
	stray string
	// missing names instances that became unreachable without announcing a shutdown.
	missing []string
}

// observe probes the members and combines the result with the instances' reports.
func (s *steward) observe(ctx context.Context) *observation {
	gossip := make(map[string]string) // state by name
	var alive []string                // probing only these avoids waiting for dead members
	for _, m := range s.member.roster.Members() {
		if gossip[m.Name] = m.State; m.State == membership.StateAlive && m.Role != "" {
			alive = append(alive, m.Name)
		}
	}
	seats := s.member.roster.Seats()
	reachable := s.member.strong.Reachable(ctx, alive)
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &observation{View: fleet.View{Want: s.instance.near.told.Voters}}
	o.draining = slices.ContainsFunc(seats, func(m membership.Seat) bool {
		return m.Votes && s.reports[m.Name] != nil && s.reports[m.Name].Leaves
	})
	s.expireReports(o.draining)
	s.trackMembers(seats, reachable, gossip)
	s.observeNonMembers(o, seats, gossip)
	s.observeMembers(o, seats)
	s.observeSurvivors(o)
	if s.census.outstanding() {
		wakeUp(s.censusDue)
	}
	return o
}

// expireReports marks overdue reports as silent and deletes them after Config.ReplaceAfter. Silent
// reports are kept during a handover, whose result depends on them. The caller holds mu.
func (s *steward) expireReports(draining bool) {
	overdue := 3*s.every() + 2*peerrpc.Timeout
	for name, r := range s.reports {
		age := time.Since(r.last)
		r.silent = r.silent || age > overdue
		if r.silent && (r.Leaves || !draining && age > s.instance.near.told.ReplaceAfter) {
			delete(s.reports, name)
		}
	}
}

// trackMembers updates downSince and voterSince. The caller holds mu.
func (s *steward) trackMembers(seats []membership.Seat, reachable map[string]bool, gossip map[string]string) {
	now := time.Now()
	down, voters := make(map[string]time.Time), make(map[string]time.Time)
	for _, m := range seats {
		if m.Votes {
			voters[m.Name] = cmp.Or(s.voterSince[m.Name], now)
		}
		if reachable[m.Name] {
			continue
		}
		down[m.Name] = cmp.Or(s.downSince[m.Name], now)
		switch r := s.reports[m.Name]; {
		case r != nil && r.silent && gossip[m.Name] == "left":
			delete(s.reports, m.Name) // it shut down under the previous leader
		case r == nil && m.Votes && s.downSince[m.Name].IsZero():
			s.reports[m.Name] = &report{
				card:  card{Name: m.Name, Address: m.Addr, Votes: true},
				first: now, last: now, silent: true,
			}
		}
	}
	s.downSince, s.voterSince = down, voters
}

// observeNonMembers classifies the instances outside the Raft configuration. The caller holds mu.
func (s *steward) observeNonMembers(o *observation, seats []membership.Seat, gossip map[string]string) {
	taken := make(map[string]bool) // names and addresses of members
	for _, m := range seats {
		taken[m.Name], taken[m.Addr] = true, true
	}
	for name, r := range s.reports {
		switch {
		case taken[name] || r.silent:
		case r.Leaves:
			// Its member would be added as soon as gossip finds it. Removing it first prevents
			// that, but needs the identity that gossip provides.
			if r.Votes && !r.released &&
				(gossip[name] == membership.StateAlive || time.Since(r.leaves) > 2*peerrpc.Timeout) {
				o.stray = name
			}
		case time.Since(r.asked) < successorGrace:
			o.Coming++
		case r.Votes:
			if time.Since(r.asked) < comingFor &&
				(!o.draining || time.Since(r.last) < successorGrace) {
				o.Coming++
			}
		case !taken[r.Address]:
			o.Candidates = append(o.Candidates, fleet.Candidate{
				Name: name, Zone: r.Zone, Failed: time.Since(r.tried) < comingFor,
				Settled: time.Since(r.first) >= s.instance.near.told.ReplaceAfter,
			})
		}
	}
}

// observeMembers classifies the members of the Raft configuration. The caller holds mu.
func (s *steward) observeMembers(o *observation, seats []membership.Seat) {
	stalled := ""
	for _, m := range seats {
		switch r := s.reports[m.Name]; {
		case m.Votes:
			o.Voters = append(o.Voters, s.observeVoter(&m, o.draining))
		case r != nil && r.Leaves,
			s.downFor(m.Name, s.instance.near.told.ReplaceAfter) &&
				(r == nil || time.Since(r.asked) > comingFor):
			o.stray = m.Name
		case r == nil || m.Rank != strong.RankOwn: // a replica, which is never promoted
		case !r.Votes && s.downFor(m.Name, successorGrace):
			o.stray = m.Name
		case o.draining && s.downFor(m.Name, successorGrace) && time.Since(r.last) > successorGrace:
			stalled = m.Name
		default:
			o.Coming++
		}
	}
	// Members are promoted one at a time, so a stalled successor delays the others. If it is the
	// only one, it keeps its place: a transfer can saturate the link.
	if o.Coming > 0 {
		o.stray = cmp.Or(o.stray, stalled)
	}
}

// observeVoter returns the state of a voter. The caller holds mu.
func (s *steward) observeVoter(m *membership.Seat, draining bool) fleet.Voter {
	grace := s.instance.near.told.ReplaceAfter
	if draining {
		grace = voterGrace
	}
	x := fleet.Voter{
		Name: m.Name, Leads: m.Name == s.member.cfg.Name,
		Down: s.downFor(m.Name, 0), Gone: s.downFor(m.Name, grace),
	}
	if r := s.reports[m.Name]; r != nil {
		r.asked, r.tried = time.Time{}, time.Time{}
		x.Zone, x.Leaves = r.Zone, r.Leaves
		if r.Leaves {
			x.Late, x.Remaining = time.Since(r.leaves) >= leavesAlone, time.Until(r.deadline)
		}
		// It runs no member, and the report is too recent to predate its promotion.
		x.Displaced = !r.Votes && r.last.Sub(s.voterSince[m.Name]) > 2*peerrpc.Timeout
	}
	if x.Down {
		for name, r := range s.reports {
			x.Displaced = x.Displaced || r.Address == m.Addr && name != m.Name && !r.silent
		}
	}
	return x
}

// observeSurvivors determines whether an instance may outlive the voters. The caller holds mu.
func (s *steward) observeSurvivors(o *observation) {
	left, _ := s.instance.handover.remaining()
	o.Survivors = s.census.outstanding() ||
		time.Since(s.census.requestedAt) < reportGrace && left > reportGrace
	for name, r := range s.reports {
		switch {
		case r.Leaves:
		case r.silent && time.Since(r.last) > s.instance.near.told.ReplaceAfter:
			o.missing = append(o.missing, name)
		default:
			o.Survivors = true
		}
	}
	slices.Sort(o.missing)
	o.missing = o.missing[:min(len(o.missing), maxMissing)]
}

// downFor reports whether a member has been unreachable for at least d.
func (s *steward) downFor(name string, d time.Duration) bool {
	since, down := s.downSince[name]
	return down && time.Since(since) >= d
}
