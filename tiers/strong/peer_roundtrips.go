package strong

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/transport"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// roundTrips maps the names of reachable members to their round-trip times.
type roundTrips map[string]time.Duration

// toQuorum returns how long the member that measured r takes to reach a quorum of the voters. It
// counts toward that quorum if it is a voter. ok is false if it reaches no quorum.
func (r roundTrips) toQuorum(from string, voters []string) (rtt time.Duration, ok bool) {
	var times []time.Duration
	for _, name := range voters {
		if d, reached := r[name]; reached || name == from {
			times = append(times, d)
		}
	}
	if len(times) <= len(voters)/2 {
		return 0, false
	}
	slices.Sort(times)
	return times[len(voters)/2], true
}

// estimates holds this member's round trips to a quorum. docs/internals/timeouts.md explains which
// statistic each consumer needs. It is safe for concurrent use.
type estimates struct {
	mu sync.Mutex // guards the fields below
	// latest and minimum come from the followers' reports. They keep their values while no quorum is
	// in contact, so that lost packets do not shorten the timeouts.
	latest, minimum time.Duration
	// minRound and longMinRound come from this member's successful ReadIndex rounds.
	minRound, longMinRound window.Min
}

// estimateQuorum updates the leader's estimates from the followers' reports.
func (e *engine) estimateQuorum() {
	latest, minimum := make(roundTrips), make(roundTrips)
	for name, p := range e.followers() {
		latest[name], minimum[name] = p.report.RoundTrip, p.minRoundTrip.Get()
	}
	voters := votersOf(e.configuration())
	if rtt, ok := latest.toQuorum(e.cfg.Name, voters); ok {
		least, _ := minimum.toQuorum(e.cfg.Name, voters)
		e.estimates.mu.Lock()
		defer e.estimates.mu.Unlock()
		e.estimates.latest, e.estimates.minimum = rtt, least
	}
}

// commitRoundTrips returns the latest and the minimum recent round trip to the leader or, on the
// leader, to the nearest quorum. They are 0 while they are unknown.
func (e *engine) commitRoundTrips() (latest, minimum time.Duration) {
	if !e.isLeader() {
		return e.detector.roundTrips()
	}
	e.estimates.mu.Lock()
	defer e.estimates.mu.Unlock()
	return e.estimates.latest, e.estimates.minimum
}

// observeRound records the duration of a ReadIndex round that has just succeeded.
func (s *estimates) observeRound(begun time.Time) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.minRound.Observe(now.Sub(begun), window.MinLength, now)
	s.longMinRound.Observe(now.Sub(begun), window.Length, now)
}

// minRoundTime returns the minimum recent time that this member took to reach the leader and a
// quorum.
func (s *estimates) minRoundTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.minRound.Get()
}

// unloadedRoundTime is like minRoundTime, but covers up to 30 seconds, so that it also excludes
// queues that stay full for a while.
func (s *estimates) unloadedRoundTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.longMinRound.Get()
}

// linkTo implements transport.Config.Link.
func (e *engine) linkTo(id raft.ServerID) transport.Link {
	p := e.view.get(string(id))
	return transport.Link{RoundTrip: p.minRoundTrip.Get(), SlowestWrite: p.report.SlowestWrite}
}
