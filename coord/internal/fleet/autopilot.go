package fleet

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/notify"
)

// The leader checks the voters every checkInterval, or every fastCheckInterval during a change.
const (
	checkInterval     = 500 * time.Millisecond
	fastCheckInterval = 50 * time.Millisecond
)

// autopilot promotes and removes instances to maintain the configured number of voters. It acts
// only while its member is the leader. Its state is rebuilt after each election, and a quorum
// commits each change.
type autopilot struct {
	instance  *Instance
	member    Member
	log       *slog.Logger
	wake      notify.Signal // wakes run
	censusDue notify.Signal // wakes runCensus

	mu      sync.Mutex
	reports map[string]*record // by name; guarded by mu
	census  census             // guarded by mu
	verdict verdict            // guarded by mu

	// downSince and voterSince record, by member name, when this leader first saw the member
	// unreachable and first saw it as a voter. Only the goroutine of run uses them.
	downSince, voterSince map[string]time.Time
}

func newAutopilot(i *Instance, m Member) *autopilot {
	ap := &autopilot{
		instance: i, member: m, log: i.log, reports: make(map[string]*record),
		wake: notify.NewSignal(), censusDue: notify.NewSignal(),
	}
	ap.reset()
	return ap
}

// reset discards what the autopilot learned as the leader. It keeps only the instances' addresses,
// to probe them if this member is elected again.
func (ap *autopilot) reset() {
	ap.mu.Lock()
	defer ap.mu.Unlock()
	ap.census.inherited = ap.peerAddresses()
	ap.census.request()
	clear(ap.reports)
	ap.verdict = verdict{unsettled: unchecked}
	ap.downSince, ap.voterSince = nil, nil
}

// run adds and removes voters until ctx is done, or until the leader decides that all instances are
// shutting down.
func (ap *autopilot) run(ctx context.Context) {
	for pause := checkInterval; ; {
		select {
		case <-ctx.Done():
			return
		case <-ap.wake:
		case <-time.After(pause):
		}
		pause = checkInterval
		if ap.instance.handover.halted() != nil {
			return
		}
		if !ap.member.Raft().Leads() {
			ap.reset()
			continue
		}
		me := ap.instance.peers.status()
		ap.recordStatus(&me, &Status{Cluster: me.Cluster})
		observed := time.Now()
		o := ap.observe(ctx)
		ap.recordVerdict(observed, &o.View)
		step := Next(&o.View)
		if o.draining || o.Joining > 0 || o.stray != "" || step != (Step{}) {
			pause = fastCheckInterval
		}
		if err := ap.apply(ctx, o, step); err != nil && ctx.Err() == nil {
			ap.log.Info("failed to change the voters; retrying", "err", err)
			pause = checkInterval // leaves the reconciler time for promotions
		}
	}
}

// apply makes at most one change to the voters: it recruits or removes a member, transfers
// leadership, or lets all voters stop.
func (ap *autopilot) apply(ctx context.Context, o *observation, step Step) error {
	switch {
	case o.stray != "":
		return ap.remove(ctx, o.stray)
	case step.Recruit != "":
		if hasQuorum(&o.View) { // otherwise the instance would start a member that cannot join
			ap.recruit(ctx, step.Recruit)
		}
	case step.Remove == ap.instance.name:
		return ap.transferLeadership(ctx, Successors(&o.View))
	case step.Remove != "":
		return ap.remove(ctx, step.Remove)
	case Stays(&o.View) && ap.member.Raft().Leads():
		ap.log.Info("no instance can take over; all voters keep their votes", "missing", o.missing)
		ap.instance.handover.setHalt(o.missing)
	}
	return nil
}

// recruit asks the named instance to start a member, which becomes a voter once it has caught up.
func (ap *autopilot) recruit(ctx context.Context, name string) {
	ap.mu.Lock()
	r := ap.reports[name]
	if r == nil {
		ap.mu.Unlock()
		return
	}
	addr := r.Address
	ap.mu.Unlock()
	// Send the instance only the reachable voters. During a scale-down, gossip lists many members
	// that have exited, and connection timeouts would use up the time in which a stopping voter
	// must be replaced.
	var voters []string
	for _, m := range ap.member.Roster().Seats() {
		if m.Votes && !ap.downFor(m.Name, 0) {
			voters = append(voters, m.Addr)
		}
	}
	err := ap.instance.peers.callJSON(ctx, peerrpc.MethodRecruit, addr, &recruitRequest{
		Cluster: ap.member.ClusterID(), Members: voters,
	}, nil)
	ap.mu.Lock()
	defer ap.mu.Unlock()
	r.tried = time.Now()
	if err != nil {
		r.silent = true
		ap.census.request() // other candidates may have exited too
		ap.log.Info("failed to recruit an instance as a voter", "instance", name, "err", err)
		return
	}
	r.recruited, r.Votes = time.Now(), true
	r.Copying = true // until its next report
	ap.log.Info("asked an instance to take a vote (become a Raft voter)",
		"instance", name, "zone", r.Zone)
}

// remove removes another member from the cluster, and notes that in the leader's record of its
// instance. See Manager.Evict.
func (ap *autopilot) remove(ctx context.Context, name string) error {
	return ap.member.Manager().Evict(ctx, name, func(hadVote bool) {
		ap.mu.Lock()
		defer ap.mu.Unlock()
		if r := ap.reports[name]; r != nil {
			if r.Problem != "" {
				ap.log.Warn("took the vote from an unhealthy instance", "instance", name, "problem", r.Problem)
			}
			r.released = r.Leaves
			if hadVote && !r.Leaves && ap.downFor(name, 0) {
				r.Votes, r.silent = false, true
				ap.census.request() // determines whether it has exited
			}
		}
	})
}

// transferLeadership sends the list of instances to the named voters and makes one of them the
// leader, which then removes this member.
func (ap *autopilot) transferLeadership(ctx context.Context, successors []string) error {
	var voters, addrs []string
	for _, x := range ap.member.Roster().Seats() {
		if slices.Contains(successors, x.Name) {
			addrs = append(addrs, x.Addr)
			if x.Votes {
				voters = append(voters, x.Name)
			}
		}
	}
	me := ap.instance.peers.status()
	ap.mu.Lock()
	me.Peers = ap.peerAddresses()
	ap.mu.Unlock()
	forEachAddress(ctx, addrs, func(addr string) {
		// Ignore a failure to send the list of instances to a possible next leader, because it
		// still has the list from its last status exchange with this leader.
		_ = ap.instance.peers.callJSON(ctx, peerrpc.MethodStatus, addr, &me, nil)
	})
	return ap.member.Manager().StepDown(ctx, voters)
}
