package strong

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
)

// A voter is nearer than the leader if it reaches a quorum nearerFactor times as fast, and
// nearerMargin faster. It takes over once it has been nearer for nearerPeriod.
const (
	nearerFactor = 2
	nearerMargin = 10 * time.Millisecond
	nearerPeriod = 30 * time.Second
)

const (
	// surveyLifetime is how long a survey counts. It outlasts the loss of the next one.
	surveyLifetime = pingInterval * 5 / 2
	// loadedRate is the growth of the log, in bytes per second, from which replication may fill the
	// leader's links.
	loadedRate = 64 << 10
	// fsyncNoise is the difference up to which two fast disks count as equally fast. It is less
	// than nearerMargin, so that a handover always makes writes faster.
	fsyncNoise = nearerMargin / 2
)

// placement transfers leadership to a voter that is much nearer to a quorum. An election ignores
// distance, so it can choose the only voter of a remote region, and every write then crosses to
// that region.
//
// Every pingInterval, each member measures its distances, and sends them to the leader as a survey.
// The leader hands over to a voter that has met all these conditions in every round of the last
// nearerPeriod:
//
//   - It is nearer, as the constants above define it.
//   - Its own survey reports that it is healthy and not about to stop.
//   - It reaches every member that reaches the leader, and no survey of such a member lacks it.
//     Otherwise relays would move leadership back.
//
// Its disk must also be no slower than the leader's, or isReplaceableLeader could depose it. An
// idle cluster has no recent disk times, so the leader commits an empty entry in each such round.
//
// The comparison favors the leader, so that only distance moves leadership. It uses the shortest of
// the leader's recent round trips and the median of the voter's, which discounts jitter. Under
// load, the leader's round trips can only fall, because the queues that replication causes would
// move with the leadership. No round counts during a restore, which a handover would abort.
//
// Measurements cannot foresee every reason why the new leader might fail, so repeated handovers
// back off; see relocation.
type placement struct {
	*engine
	space    *spaceMonitor
	unsent   atomic.Pointer[survey]      // this member's latest survey, until a probe carries it
	stopping atomic.Pointer[func() bool] // see Tier.SetStopping

	mu     sync.Mutex
	latest relocation // guarded by mu

	// The remaining fields belong to run.
	term      uint64         // the term in which rounds were counted
	rounds    map[string]int // by voter, the consecutive rounds in which it met the conditions
	proposed  int64          // engine.appended at the previous round
	lastEntry uint64         // the last log index at the previous round
}

// survey is what a member reports to the leader for placement.
type survey struct {
	_msgpack struct{} `msgpack:",as_array"`
	Reached  []distance
	Healthy  bool          // the member is fit to lead
	Fsync    time.Duration // moving average of its log writes
	// These fields describe the latest relocation that the member knows, if the count is not 0.
	RelocationTerm  uint64
	RelocationCount int
	RelocationAge   time.Duration
}

// distance is the median round trip to a reachable member.
type distance struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Member    string
	RoundTrip time.Duration
}

type receivedSurvey struct {
	reached roundTrips
	healthy bool
	fsync   time.Duration
	at      time.Time
}

// run measures the distances and, on the leader, applies the rule, until ctx is canceled.
func (p *placement) run(ctx context.Context) {
	for range align.Ticks(ctx, pingInterval) {
		p.unsent.Store(p.ownSurvey())
		target := p.chooseSuccessor()
		p.pingPeers(p.loaded())
		if target != "" {
			p.relocate(ctx, target)
		}
	}
}

// loaded reports whether this member has replicated heavily since the previous call: the log has
// grown at loadedRate, or an entry has been in transit all the time. A restore always counts,
// because it sends one step at a time, and so has a low rate on the links that it fills.
func (p *placement) loaded() bool {
	proposed := p.appended.Load()
	loaded := float64(proposed-p.proposed) >= loadedRate*pingInterval.Seconds() || p.restoring() ||
		p.isLeader() && p.commitIndex() < p.lastEntry
	p.proposed, p.lastEntry = proposed, p.lastIndex()
	return loaded
}

func (p *placement) ownSurvey() *survey {
	s := &survey{Healthy: p.healthy(), Fsync: p.space.metrics.recentFsync()}
	for name, rtt := range p.pingTimes((*link).median) {
		s.Reached = append(s.Reached, distance{Member: name, RoundTrip: rtt})
	}
	if r := p.latestRelocation(); r.count > 0 {
		s.RelocationTerm, s.RelocationCount, s.RelocationAge = r.term, r.count, time.Since(r.at)
	}
	return s
}

// healthy reports whether this member could lead without having to give up the leadership again.
// Both placement and rankSuccessors use this one definition.
func (p *placement) healthy() bool {
	if stopping := p.stopping.Load(); stopping != nil && (*stopping)() {
		return false
	}
	return p.unfit() == nil && p.space.diskStatus() == "" && !p.lag.lagging.Load() &&
		!p.guard.replaying() && !p.certificateExpired()
}

// record stores the survey in a member's probe.
func (p *placement) record(member string, s *survey) {
	now, reached := time.Now(), make(roundTrips, len(s.Reached))
	for _, d := range s.Reached {
		reached[d.Member] = d.RoundTrip
	}
	received := receivedSurvey{reached: reached, healthy: s.Healthy, fsync: s.Fsync, at: now}
	p.view.update(member, func(x *peer) { x.survey = received })
	p.mu.Lock()
	defer p.mu.Unlock()
	r := relocation{term: s.RelocationTerm, count: s.RelocationCount, at: now.Add(-s.RelocationAge)}
	if r.supersedes(p.latest) {
		p.latest = r
	}
}

// recentSurveys returns the recent surveys, except those of members that have no measurement yet.
func (p *placement) recentSurveys() map[string]receivedSurvey {
	return collect(&p.view, func(x *peer) (receivedSurvey, bool) {
		return x.survey, time.Since(x.survey.at) <= surveyLifetime && len(x.survey.reached) > 0
	})
}

// latestRelocation returns the latest relocation, or the zero value if it is no longer relevant.
func (p *placement) latestRelocation() relocation {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.latest.expired(time.Now()) {
		p.latest = relocation{}
	}
	return p.latest
}

// chooseSuccessor evaluates one round, and returns the nearest voter that is due to lead, or "".
func (p *placement) chooseSuccessor() (target string) {
	surveys, term, previous := p.recentSurveys(), p.leaderTerm(), p.rounds
	if term != p.term {
		previous = nil
	}
	p.term, p.rounds = term, nil
	if term == 0 || p.restoring() || p.latestRelocation().blocks(term, time.Now()) {
		return ""
	}
	followers := p.followers()
	nearer := p.nearerVoters(surveys, followers)
	p.rounds = make(map[string]int, len(nearer))
	own := diskTimes{average: p.space.metrics.recentFsync(), slowest: p.disk.Activity().Slowest}
	measureDisks := false
	for _, name := range slices.Sorted(maps.Keys(nearer)) {
		p.rounds[name] = previous[name] + 1
		disk := diskTimes{average: surveys[name].fsync, slowest: followers[name].report.SlowestWrite}
		switch {
		case time.Duration(previous[name])*pingInterval < nearerPeriod:
			measureDisks = true
		case disk.slowerThan(own, p.cfg.DiskDeadline):
		case target == "" || nearer[name] < nearer[target]:
			target = name
		}
	}
	if measureDisks && target == "" && p.lastIndex() == p.lastEntry {
		p.work.Go(func() { _ = p.commit(new(tree.Entry)) }) // the next round repeats a failed one
	}
	return target
}

// nearerVoters returns the voters that currently meet the conditions on distance, health and
// reachability, with their round trips to a quorum.
func (p *placement) nearerVoters(
	surveys map[string]receivedSurvey, followers map[string]*peer,
) roundTrips {
	configuration := p.configuration()
	voters, members := votersOf(configuration), []string{p.cfg.Name}
	own := p.pingTimes((*link).withoutLoad)
	current, ok := own.toQuorum(p.cfg.Name, voters)
	if !ok || current < nearerMargin {
		return nil
	}
	for _, s := range serversOf(configuration) {
		if _, probes := followers[s.Name]; probes {
			members = append(members, s.Name)
		}
	}
	surveys[p.cfg.Name] = receivedSurvey{reached: own, healthy: true}
	nearer := make(roundTrips)
	for _, name := range voters {
		if name == p.cfg.Name || !surveys[name].healthy || !slices.Contains(members, name) ||
			!linkedToAll(name, members, surveys) {
			continue
		}
		// An unhealthy voter responds to pings, but may not store entries.
		usable := maps.Clone(surveys[name].reached)
		maps.DeleteFunc(usable, func(other string, _ time.Duration) bool {
			s, surveyed := surveys[other]
			return surveyed && !s.healthy
		})
		rtt, ok := usable.toQuorum(name, voters)
		if ok && rtt <= min(current/nearerFactor, current-nearerMargin) {
			nearer[name] = rtt
		}
	}
	return nearer
}

// linkedToAll reports whether a voter and each of the members reach each other. For a member that
// sends no survey, the voter's own pings are the only evidence.
func linkedToAll(voter string, members []string, surveys map[string]receivedSurvey) bool {
	for _, member := range members {
		s, surveyed := surveys[member]
		_, outbound := surveys[voter].reached[member]
		_, inbound := s.reached[voter]
		if member != voter && (!outbound || surveyed && !inbound) {
			return false
		}
	}
	return true
}

// relocate hands over to target. A failed attempt can pause writes too, so it also backs off.
func (p *placement) relocate(ctx context.Context, target string) {
	p.mu.Lock()
	p.latest = relocation{term: p.term, count: p.latest.count + 1, at: time.Now()}
	p.mu.Unlock()
	p.log.Info("transferring leadership to a voter that is nearer to a quorum", "to", target,
		"round_trips", p.pingTimes((*link).shortest))
	if err := p.handOver(ctx, []string{target}); err != nil && ctx.Err() == nil {
		p.log.Warn("failed to transfer leadership to a nearer voter", "to", target, "err", err)
	}
}

// diskTimes describes a member's recent log writes.
type diskTimes struct{ average, slowest time.Duration }

// slowerThan reports whether d is slower than the leader's disk by more than measurement noise, or
// has stalls that approach the deadline at which a leader steps down.
func (d diskTimes) slowerThan(leader diskTimes, deadline time.Duration) bool {
	return d.average > leader.average+max(fsyncNoise, leader.average/10) ||
		d.slowest > max(deadline/2, 2*leader.slowest)
}
