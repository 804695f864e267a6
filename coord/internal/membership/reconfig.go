package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// catchUpTimeout limits how long a new voter may take to catch up.
const catchUpTimeout = 30 * time.Second

// ReconfigRequest is the request of peerrpc.MethodReconfig. The field order is part of the wire
// format.
type ReconfigRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Reconfig tiers.Reconfig
	// Going is set if the request continues a change that a previous leader started. That leader
	// has already checked the configuration version, and transferred leadership because the change
	// removes or demotes it.
	Going bool
}

// Reconfigure executes a ZooKeeper reconfig request on the leader.
func (ms *Manager) Reconfigure(ctx context.Context, call *ReconfigRequest) *peerrpc.Reply {
	if !ms.raft.Leads() {
		return &peerrpc.Reply{Again: true}
	}
	old, v, err := ms.raft.Configuration()
	switch {
	case err != nil:
		return peerrpc.Reject(err)
	case len(old) == 0 && len(ms.raft.Servers()) <= 1:
		return peerrpc.Reject(tiers.ErrStandalone)
	case len(old) == 0:
		return &peerrpc.Reply{Again: true} // the configuration is about to be published
	case !ms.lock.enter():
		return peerrpc.Reject(tiers.ErrReconfigInProgress)
	}
	defer ms.lock.leave()

	r := &call.Reconfig
	if !call.Going && r.Version != tiers.AnyConfig && r.Version != int64(v.Stat.Mzxid) {
		return peerrpc.Reject(fmt.Errorf("%w: the current configuration version is %x",
			tiers.ErrBadVersion,
			int64(v.Stat.Mzxid)))
	}
	p, err := ms.planFor(ctx, call)
	if err != nil {
		return peerrpc.Reject(err)
	}

	// Only a valid and authorized request interrupts the reconciler.
	if err := ms.lock.begin(ctx); err != nil {
		return peerrpc.Reject(err)
	}
	defer ms.lock.end()
	ms.log.Info("reconfiguring the cluster", "joining", r.Joining, "leaving", r.Leaving,
		"members", r.Members, "session", r.Session.String())
	switch again, err := ms.execute(ctx, p); {
	case err != nil:
		ms.log.Warn("cluster reconfiguration failed; the completed steps are not rolled back",
			"err", err)
		return peerrpc.Reject(err)
	case again:
		return &peerrpc.Reply{Again: true, Going: true}
	}

	v, err = ms.publishResult(ctx)
	if err != nil {
		return peerrpc.Reject(&tiers.UnknownOutcomeError{Cause: err})
	}
	return &peerrpc.Reply{Data: v.Data, Stat: v.Stat, Zxid: v.Zxid}
}

// planFor builds and validates the plan for a request. It returns tiers.ErrBadArguments,
// tiers.ErrNewConfigNoQuorum or tiers.ErrNoAuth, in ZooKeeper's order of precedence.
func (ms *Manager) planFor(ctx context.Context, call *ReconfigRequest) (*plan, error) {
	authorized := ms.raft.MayConfigure(call.Reconfig.Caller)
	g := &planner{seats: ms.roster.Seats(), registered: ms.raft.Registered()}
	g.ids = ServerIDs(g.registered)
	g.find = func(s ensemble.Server, before *strong.Registered) (Seat, error) {
		if m, ok := ms.findInGossip(s, before); ok {
			return m, nil
		}
		if !authorized { // never dial an address for an unauthorized caller
			return Seat{}, tiers.ErrNoAuth
		}
		return ms.findByAddress(ctx, s, before)
	}
	p, err := g.draft(&call.Reconfig)
	if err != nil {
		return nil, err
	}
	if err := p.checkQuorum(ms.prober(ctx)); err != nil {
		return nil, err
	}
	if err := ms.checkPlanWritable(ctx, p); err != nil {
		return nil, err
	}
	if !authorized {
		return nil, tiers.ErrNoAuth
	}
	return p, nil
}

// findInGossip returns a live, compatible member that gossip knows. It matches the given registry
// entry or, if that is nil, an address of s.
func (ms *Manager) findInGossip(s ensemble.Server, before *strong.Registered) (Seat, bool) {
	for _, m := range ms.roster.Members() {
		at := slices.ContainsFunc(s.Peers,
			func(p ensemble.Peer) bool { return p.Addr() == m.Address })
		if before != nil {
			at = m.Name == before.Name && m.Identity == before.Identity
		}
		if at && m.State == StateAlive && m.WantedRole != "" &&
			m.release.checkLevel(ms.raft.Level()) == nil &&
			(m.cluster == "" || m.cluster == ms.affiliation.ClusterID()) {
			return Seat{Name: m.Name, identity: m.Identity, Addr: m.Address}, true
		}
	}
	return Seat{}, false
}

// findByAddress greets the addresses of s to identify the member there. It returns
// tiers.ErrBadArguments for the wrong member or cluster, and tiers.ErrNewConfigNoQuorum if no
// member responds.
func (ms *Manager) findByAddress(
	ctx context.Context, s ensemble.Server, before *strong.Registered,
) (Seat, error) {
	for _, p := range s.Peers {
		x, err := ms.greeter.Greet(ctx, p.Addr(), ms.greeter.Greeting())
		switch {
		case err != nil:
			continue
		case before != nil && (before.Name != x.Name || before.Identity != x.Identity):
			return Seat{}, fmt.Errorf("%w: server.%d was member %q, but %s is now member %q, which has its own data: use a different server ID for it", tiers.ErrBadArguments,
				s.ID, before.Name, p.Addr(), x.Name)
		case x.Cluster != "" && x.Cluster != ms.affiliation.ClusterID():
			return Seat{}, fmt.Errorf("%w: server.%d: member %q at %s belongs to another cluster: start it with an empty data directory and --join", tiers.ErrBadArguments, s.ID,
				x.Name, p.Addr())
		}
		if err := x.release.checkLevel(ms.raft.Level()); err != nil {
			return Seat{}, fmt.Errorf("%w: server.%d: member %q at %s: %w", tiers.ErrBadArguments,
				s.ID, x.Name, p.Addr(), err)
		}
		return Seat{Name: x.Name, identity: x.Identity, Addr: p.Addr()}, nil
	}
	return Seat{}, fmt.Errorf("%w: server.%d: no member responds at %s: start it first",
		tiers.ErrNewConfigNoQuorum, s.ID, s.Peers[0].Addr())
}

// prober returns a prober whose probes end when ctx is done.
func (ms *Manager) prober(ctx context.Context) prober {
	return func(names []string) map[string]bool { return ms.raft.Reachable(ctx, names) }
}

// execute applies a plan's additions, and then its departures. If again is true, this member has
// transferred leadership and the next leader must continue. Any error other than
// tiers.ErrNewConfigNoQuorum may leave the outcome unknown.
func (ms *Manager) execute(ctx context.Context, p *plan) (again bool, err error) {
	additions := p.additions()
	for _, s := range additions {
		if err := ms.add(ctx, &s); err != nil {
			return false, err
		}
	}
	if len(additions) > 0 { // the new voters can be probed only now
		if err := ms.checkPlanWritable(ctx, p.afterAdditions()); err != nil {
			return false, err
		}
	}
	probe := func(names []string) health { return ms.probeHealth(ctx, names) }
	for _, s := range p.departuresByHealth(ms.self, probe) {
		if s.Name == ms.self {
			return ms.transferLeadership(ctx, p.voters(), false)
		}
		if err := ms.removeOrDemote(ctx, &s); err != nil {
			return false, err
		}
	}
	return false, nil
}

// add gives a member its planned role. A voter receives its vote only after it has caught up.
func (ms *Manager) add(ctx context.Context, s *Seat) error {
	if s.number == 0 {
		if !s.inConfig {
			m := Peer{Name: s.Name, Address: s.Addr, Identity: s.identity}
			if err := ms.checkEnrollment(ctx, ms.raft.Registered(), m); err != nil {
				return fmt.Errorf("%w: cannot add member %s at %s: %w",
					tiers.ErrBadArguments, s.Name, s.Addr, err)
			}
		}
		if err := ms.raft.Enroll(s.Name, s.identity); err != nil {
			return err
		}
		s.number = NumberOf(ms.raft.Registered(), s.Name, s.identity)
	}

	// Record the rank before Raft changes. Otherwise resumeChanges would take a previous rank for
	// an unfinished removal or demotion.
	rank := strong.RankOwn
	if !s.wantVote {
		rank = strong.RankReplica
	}
	if s.Rank != rank {
		if err := ms.raft.SetRank(s.number, rank); err != nil {
			return err
		}
	}
	if s.inConfig && s.Votes == s.wantVote {
		return nil
	}

	if _, known := ms.roster.Address(s.Name); !known {
		if err := ms.roster.gossip.Load().Join(s.Addr); err != nil {
			ms.log.Warn("a newly added member has not joined gossip yet",
				"member", s.Name, "address", s.Addr,
				"err", err)
		}
	}
	if !s.inConfig {
		ms.sendNotice(ctx, s.Addr, &removalNotice{Name: s.Name, Identity: s.identity,
			Cluster: ms.affiliation.ClusterID()})
	}

	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	err := ms.raft.Add(ctx, strong.Server{Name: s.Name, Address: s.Addr, Voter: s.wantVote})
	switch {
	case err == nil:
		ms.log.Info("added a member to the cluster",
			"member", s.Name, "number", s.number, "voter", s.wantVote,
			"address", s.Addr)
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", tiers.ErrNewConfigNoQuorum, err)
	}
	return err
}

// removeOrDemote demotes the member s if the request gives it an explicit role, and removes it
// otherwise. It commits that intention before it changes the Raft configuration, so that any later
// leader completes the change instead of reverting it.
func (ms *Manager) removeOrDemote(ctx context.Context, s *Seat) error {
	if s.Votes {
		if err := ms.checkQuorumWithout(ctx, s.Name); err != nil {
			return err
		}
	}
	rank, step, message := strong.RankRemoved, ms.raft.Remove, "removed a member from the cluster"
	if s.explicit {
		rank, step, message = strong.RankReplica, ms.raft.Demote, "demoted a member to non-voter"
	}
	if s.number == 0 && s.identity != [16]byte{} {
		if err := ms.raft.Enroll(s.Name, s.identity); err != nil {
			return err
		}
		s.number = NumberOf(ms.raft.Registered(), s.Name, s.identity)
	}
	if s.number != 0 && s.Rank != rank {
		if err := ms.raft.SetRank(s.number, rank); err != nil {
			return err
		}
	}
	if err := step(s.Name); err != nil {
		if s.number != 0 && s.Rank != rank {
			err = errors.Join(err, ms.raft.SetRank(s.number, s.Rank))
		}
		return err
	}
	ms.log.Info(message, "member", s.Name, "number", s.number)
	return nil
}

// checkQuorumWithout returns tiers.ErrNewConfigNoQuorum unless a quorum is reachable without the
// named voter.
func (ms *Manager) checkQuorumWithout(ctx context.Context, name string) error {
	if there, of := ms.raft.Without(ctx, name); 2*there <= of {
		return fmt.Errorf("%w: the change would lose the quorum: without %s, only %d of %d voters respond: start the others first",
			tiers.ErrNewConfigNoQuorum,
			name, there, of)
	}
	return nil
}

// transferLeadership makes another of the given voters the leader. Unless forced, it first checks
// that the cluster has a quorum without this member.
func (ms *Manager) transferLeadership(
	ctx context.Context, voters []string, forced bool,
) (again bool, err error) {
	if !forced {
		if err := ms.checkQuorumWithout(ctx, ms.self); err != nil {
			return false, err
		}
	}
	heirs := slices.DeleteFunc(slices.Clone(voters),
		func(name string) bool { return name == ms.self })
	if err := ms.raft.HandoverTo(ctx, heirs); err != nil {
		return false, fmt.Errorf("%w: %w", tiers.ErrNewConfigNoQuorum, err)
	}
	return true, nil
}

// publishResult writes the current members to /zookeeper/config, even if they are unchanged, and
// returns that znode.
func (ms *Manager) publishResult(ctx context.Context) (tiers.View, error) {
	begun := time.Now()
	for {
		old, _, err := ms.raft.Configuration()
		if err != nil {
			return tiers.View{}, err
		}
		specs, complete := ms.roster.ensembleServers(string(old))
		if complete || time.Since(begun) > publishDelay {
			if err := ms.raft.Configure([]byte(ensemble.Format(specs))); err != nil {
				return tiers.View{}, err
			}
			_, v, err := ms.raft.Configuration()
			return v, err
		}
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
			return tiers.View{}, err
		}
	}
}
