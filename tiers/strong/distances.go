package strong

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/transport"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// distances holds the minimum recent round trips from which this member derives its windows (see
// window.Flow). It samples the results of the leader probes whenever a window is computed, so it
// costs an idle cluster no message and no wake-up. It is safe for concurrent use.
type distances struct {
	mu        sync.Mutex
	leader    window.Min              // of this member's probes; mu guards this and all following
	round     window.Min              // of this member's successful ReadIndex rounds
	followers map[string]followerLink // on the leader, the followers that are in contact
	sampled   time.Time               // when followers was last updated
}

// followerLink summarizes the recent reports of one follower.
type followerLink struct {
	roundTrip    window.Min
	slowestWrite time.Duration
}

// leaderDistance returns the minimum recent round trip to the leader, or 0 on the leader.
func (e *engine) leaderDistance() time.Duration {
	latest, d := e.detector.roundTrip(), &e.distances
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leader.Observe(latest, time.Now())
	return d.leader.Get()
}

// observeRound records the duration of a ReadIndex round that has just succeeded.
func (e *engine) observeRound(begun time.Time) {
	now, d := time.Now(), &e.distances
	d.mu.Lock()
	defer d.mu.Unlock()
	d.round.Observe(now.Sub(begun), now)
}

// roundDistance returns the minimum recent time that this member took to reach the leader and a
// quorum.
func (e *engine) roundDistance() time.Duration {
	e.distances.mu.Lock()
	defer e.distances.mu.Unlock()
	return e.distances.round.Get()
}

// followerLinks returns the links to the followers that are in contact with this leader. The caller
// must not modify the result.
func (e *engine) followerLinks() map[string]followerLink {
	now, d := time.Now(), &e.distances
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.sampled) < e.cfg.Heartbeat/8 { // half the interval of the probes
		return d.followers
	}
	reports := e.followers.recent(e.cfg.MaxHeartbeat)
	links := make(map[string]followerLink, len(reports))
	for name, r := range reports {
		l := d.followers[name]
		l.roundTrip.Observe(r.RoundTrip, now)
		l.slowestWrite = r.SlowestWrite
		links[name] = l
	}
	d.followers, d.sampled = links, now
	return links
}

// linkTo implements transport.Config.Link.
func (e *engine) linkTo(id raft.ServerID) transport.Link {
	l := e.followerLinks()[string(id)]
	return transport.Link{RoundTrip: l.roundTrip.Get(), SlowestWrite: l.slowestWrite}
}

// quorumDistance returns the minimum recent round trip from this leader to the nearest quorum, or 0
// if no quorum is in contact.
func (e *engine) quorumDistance() time.Duration {
	links := e.followerLinks()
	others, self := e.voters()
	trips := make([]time.Duration, 0, len(others))
	for _, name := range others {
		if l, ok := links[name]; ok {
			trips = append(trips, l.roundTrip.Get())
		}
	}
	need := (len(others)+boolInt(self))/2 + 1 - boolInt(self)
	if need == 0 || len(trips) < need {
		return 0
	}
	slices.Sort(trips)
	return trips[need-1]
}
