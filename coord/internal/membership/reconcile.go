package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers/strong"
)

// reconciler is the state of Manager.Run, and is owned by its goroutine.
type reconciler struct {
	running   context.Context // Run's context
	publisher publisher
	reminded  map[string]time.Time // when each removed member was last notified, by name
}

// Run reconciles the membership until ctx is canceled. On the leader, it adds the members that
// gossip finds, completes changes that a previous leader left unfinished, suspends a spare
// voter, and publishes the configuration. It never removes a member merely for being down.
func (ms *Manager) Run(ctx context.Context) {
	defer ms.work.Wait()
	r := reconciler{running: ctx, reminded: make(map[string]time.Time)}
	for now := range align.Ticks(ctx, pollInterval) {
		ms.onTick(now)
		if !ms.raft.Leads() {
			r.publisher = publisher{}
			clear(r.reminded)
			continue
		}
		turn, done, ok := ms.lock.try(ctx)
		if !ok {
			continue
		}
		registered := ms.raft.Registered()
		ms.resumeChanges(turn)
		for _, m := range ms.roster.Members() {
			if turn.Err() == nil && m.Name != ms.self && m.State == StateAlive &&
				m.WantedRole != "" {
				ms.admit(turn, &r, registered, m)
			}
		}
		ms.suspendSpareVoter(turn)
		if turn.Err() == nil {
			ms.publish(&r.publisher)
		}
		done()
	}
}

// admit adds a live member to the Raft configuration, or promotes it if it is configured as a
// voter. It does not undo an earlier removal or demotion of that member.
func (ms *Manager) admit(
	ctx context.Context, r *reconciler, registered []strong.Registered, m Peer,
) {
	rank, voter := RankOf(registered, m), m.WantedRole == Voter
	switch {
	case rank == strong.RankRemoved:
		if m.Role == "" && time.Since(r.reminded[m.Name]) > removalReminderInterval {
			if r.reminded[m.Name].IsZero() {
				ms.log.Info("a member that was removed from the cluster is still running",
					"member", m.Name, "address", m.Address)
			}
			r.reminded[m.Name] = time.Now()
			ms.work.Go(func() {
				ms.sendNotice(r.running, m.Address, &removalNotice{
					Name: m.Name, Identity: m.Identity, Cluster: ms.affiliation.ClusterID(),
					Removed: true,
				})
			})
		}
		return
	case rank == strong.RankReplica:
		voter = false
	}
	delete(r.reminded, m.Name)
	if err := ms.checkEnrollment(ctx, registered, m); err != nil {
		if ms.greeter.Rejections.Record(m.Name+" "+m.Address, err.Error(), true) {
			ms.log.Warn("refusing to add a member to the cluster",
				"member", m.Name, "address", m.Address, "why", err)
		}
		return
	}
	if err := ms.replaceDataDir(ctx, registered, m); err != nil {
		if ctx.Err() == nil {
			ms.log.Warn("a member restarted with a different data directory, and cannot rejoin until its old entry is removed; will retry", "member", m.Name, "err", err)
		}
		return
	}
	if m.Role == string(Voter) || m.Role == string(Replica) && (!voter || !ms.isStaying(ctx, m)) {
		return
	}
	// Register the member's data directory before the member takes part in Raft.
	if NumberOf(registered, m.Name, m.Identity) == 0 {
		if err := ms.raft.Enroll(m.Name, m.Identity); err != nil {
			ms.log.Warn("failed to add a member to the cluster; will retry",
				"member", m.Name, "err", err)
			return
		}
	}
	addCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
	err := ms.raft.Add(addCtx, strong.Server{Name: m.Name, Address: m.Address, Voter: voter})
	cancel()
	switch {
	case err == nil:
		ms.log.Info("added a member to the cluster",
			"member", m.Name, "voter", voter, "address", m.Address)
	case ctx.Err() == nil:
		ms.log.Warn("failed to add a member to the cluster; will retry",
			"member", m.Name, "err", err)
	}
}

// errHasState rejects a member that has belonged to another cluster.
var errHasState = errors.New("the node is not a member of this cluster and has its own data: start it without --join, or with an empty data directory")

// checkEnrollment returns an error if m cannot be added to the cluster: its binary is too old, its
// routes conflict with the cluster's, or it has Raft state that this cluster has not registered.
func (ms *Manager) checkEnrollment(
	ctx context.Context, registered []strong.Registered, m Peer,
) error {
	level := ms.raft.Level()
	if NumberOf(registered, m.Name, m.Identity) != 0 {
		return m.release.checkLevel(level)
	}
	former := func(r strong.Registered) bool {
		return r.Name == m.Name && r.Rank != strong.RankRemoved
	}
	if m.Role != "" && !slices.ContainsFunc(registered, former) {
		return m.release.checkLevel(level) // a founding member that is about to register
	}
	return ms.checkNewMember(ctx, m)
}

// checkNewMember implements checkEnrollment for a member that must have no Raft state.
func (ms *Manager) checkNewMember(ctx context.Context, m Peer) error {
	x, err := ms.greeter.Greet(ctx, m.Address, ms.greeter.introduction())
	switch {
	case err != nil:
		return fmt.Errorf("the member is not responding: %w", err)
	case x.Identity != m.Identity:
		return fmt.Errorf("the address belongs to member %s", x.Name)
	case !x.Fresh || x.Cluster != "" && x.Cluster != ms.affiliation.ClusterID():
		return errHasState
	}
	if err := x.release.checkLevel(ms.raft.Level()); err != nil {
		return err
	}
	return ms.settings.CheckCandidate(ctx, m.Address)
}

// replaceDataDir removes the earlier members that had m's name but another data directory. Such a
// member may have lost its disk, and with it its acknowledged entries and its vote record. It
// therefore loses its vote and rejoins as a new member, which must catch up first. It returns
// tiers.ErrNewConfigNoQuorum if the other voters have no quorum.
func (ms *Manager) replaceDataDir(
	ctx context.Context, registered []strong.Registered, m Peer,
) error {
	seated := false // m's current data directory is registered
	var old []strong.Registered
	for _, r := range registered {
		switch {
		case r.Name != m.Name || r.Rank == strong.RankRemoved:
		case r.Identity == m.Identity:
			seated = true
		default:
			old = append(old, r)
		}
	}
	if len(old) == 0 && !seated && m.Role != "" {
		old = ms.removedOccupant(ctx, registered, m)
	}
	for i, r := range old {
		if i == len(old)-1 && m.Role != "" && !seated {
			ms.log.Warn("a member restarted with a different data directory; removing it and adding it back as a new member",
				"member", m.Name, "number", r.Number, "address", m.Address)
			s := Seat{Name: r.Name, number: r.Number, identity: r.Identity, Rank: r.Rank,
				inConfig: true, Votes: m.Role == string(Voter)}
			if err := ms.removeOrDemote(ctx, &s); err != nil {
				return err
			}
		} else if err := ms.raft.SetRank(r.Number, strong.RankRemoved); err != nil {
			return err
		}
	}
	if len(old) > 0 && !seated {
		return ms.raft.Enroll(m.Name, m.Identity)
	}
	return nil
}

// removedOccupant handles an unregistered member m whose name is in the Raft configuration. If that
// entry belongs to a member whose removal a leader has left unfinished, it returns that member.
// resumeChanges misses such a removal, because gossip already reports the new data directory.
//
// The founder of a restored cluster can also have the name of a removed member, but has Raft state.
func (ms *Manager) removedOccupant(
	ctx context.Context, registered []strong.Registered, m Peer,
) []strong.Registered {
	latest := NumberOf(registered, m.Name, [16]byte{})
	i := slices.IndexFunc(registered, func(r strong.Registered) bool { return r.Number == latest })
	if latest == 0 || i < 0 || ms.checkNewMember(ctx, m) != nil {
		return nil
	}
	return registered[i : i+1]
}

// resumeChanges finishes the removals and demotions that a previous leader started.
func (ms *Manager) resumeChanges(ctx context.Context) {
	p := unfinishedPlan(ms.roster.Seats())
	if p == nil {
		return
	}
	if _, err := ms.execute(ctx, p); err != nil && ctx.Err() == nil {
		ms.log.Warn("failed to complete a membership change that a previous leader started; will retry", "err", err)
	}
}
