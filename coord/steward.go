package coord

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
)

// The leader checks the voters every tendEvery, or every tendSoon while it is changing them.
const (
	tendEvery = 500 * time.Millisecond
	tendSoon  = 50 * time.Millisecond
)

// steward maintains the configured number of voters in a fleet while its member is the leader. Its
// state is rebuilt after each election, and a quorum commits each change.
type steward struct {
	instance  *instance
	member    *member
	log       *slog.Logger
	wake      chan struct{} // wakes run; capacity 1
	censusDue chan struct{} // wakes runCensus; capacity 1

	mu      sync.Mutex
	reports map[string]*report // by name; guarded by mu
	census  census             // guarded by mu

	// When this leader first saw each member unreachable, and voting. Owned by run.
	downSince, voterSince map[string]time.Time
}

func newSteward(i *instance, m *member) *steward {
	s := &steward{
		instance: i, member: m, log: i.log, reports: make(map[string]*report),
		wake: make(chan struct{}, 1), censusDue: make(chan struct{}, 1),
	}
	s.reset()
	return s
}

// reset discards the leader's state, except for the addresses that the next census needs.
func (s *steward) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.census.inherited = s.peerAddresses()
	s.census.request()
	clear(s.reports)
	s.downSince, s.voterSince = nil, nil
}

// run adjusts the voters until ctx is done or the fleet halts.
func (s *steward) run(ctx context.Context) {
	for pause := tendEvery; ; {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-time.After(pause):
		}
		pause = tendEvery
		if s.instance.handover.halted() != nil {
			return
		}
		if !s.member.strong.Leads() {
			s.reset()
			continue
		}
		me := s.instance.near.card()
		s.note(&me, &card{Cluster: me.Cluster})
		o := s.observe(ctx)
		step := fleet.Next(&o.View)
		if o.draining || o.Coming > 0 || o.stray != "" || step != (fleet.Step{}) {
			pause = tendSoon
		}
		if err := s.apply(ctx, o, step); err != nil && ctx.Err() == nil {
			s.log.Info("failed to change the voters; retrying", "err", err)
			pause = tendEvery // leaves the reconciler time for promotions
		}
	}
}

// apply makes at most one change.
func (s *steward) apply(ctx context.Context, o *observation, step fleet.Step) error {
	switch {
	case o.stray != "":
		return s.remove(ctx, o.stray)
	case step.Ask != "":
		s.recruit(ctx, step.Ask)
	case step.Remove == s.member.cfg.Name:
		return s.transferLeadership(ctx, fleet.Successors(&o.View))
	case step.Remove != "":
		return s.remove(ctx, step.Remove)
	case fleet.Stays(&o.View) && s.member.strong.Leads():
		s.log.Info("no instance can take over; all voters keep their votes", "missing", o.missing)
		s.instance.handover.setHalt(o.missing)
	}
	return nil
}

// recruit requests that an instance start a member, which is promoted once it has caught up.
func (s *steward) recruit(ctx context.Context, name string) {
	s.mu.Lock()
	r := s.reports[name]
	if r == nil {
		s.mu.Unlock()
		return
	}
	addr := r.Address
	s.mu.Unlock()
	// During a scale-down, gossip lists many members that have exited. The instance would spend
	// the handover's deadline on connection timeouts, so it only receives reachable voters.
	var voters []string
	for _, m := range s.member.roster.Seats() {
		if m.Votes && !s.downFor(m.Name, 0) {
			voters = append(voters, m.Addr)
		}
	}
	err := s.instance.near.ask(ctx, peerrpc.MethodRecruit, addr, &voteCall{
		Cluster: s.member.affiliation.ClusterID(), Members: voters,
	}, nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	r.tried = time.Now()
	if err != nil {
		r.silent = true
		s.census.request() // other candidates may have exited too
		s.log.Info("instance did not accept a vote", "instance", name, "err", err)
		return
	}
	r.asked, r.Votes = time.Now(), true
	s.log.Info("asked an instance to take a vote", "instance", name, "zone", r.Zone)
}

// remove commits the removal of another member, even if it has not been added yet. No later leader
// adds that member again. It returns tiers.ErrNewConfigNoQuorum if the quorum needs the member.
func (s *steward) remove(ctx context.Context, name string) error {
	return s.member.membership.Evict(ctx, name, func(hadVote bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if r := s.reports[name]; r != nil {
			r.released = r.Leaves
			if hadVote && !r.Leaves && s.downFor(name, 0) {
				r.Votes, r.silent = false, true
				s.census.request() // determines whether it has exited
			}
		}
	})
}

// transferLeadership sends the list of instances to the named voters and makes one of them the
// leader, which then removes this member.
func (s *steward) transferLeadership(ctx context.Context, successors []string) error {
	var voters, addrs []string
	for _, x := range s.member.roster.Seats() {
		if slices.Contains(successors, x.Name) {
			addrs = append(addrs, x.Addr)
			if x.Votes {
				voters = append(voters, x.Name)
			}
		}
	}
	me := s.instance.near.card()
	s.mu.Lock()
	me.Peers = s.peerAddresses()
	s.mu.Unlock()
	forEachAddress(ctx, addrs, func(addr string) {
		// On failure, the voter still has the list from its last report.
		_ = s.instance.near.ask(ctx, peerrpc.MethodStatus, addr, &me, nil)
	})
	return s.member.membership.StepDown(ctx, voters)
}
