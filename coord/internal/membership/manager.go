package membership

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong"
)

// Manager changes the cluster's members while the local member is the leader. It adds the members
// that gossip finds, and executes the changes that operators request or that Role Auto requires.
type Manager struct {
	self          string
	log           *slog.Logger
	raft          *strong.Tier
	roster        *Roster
	greeter       *Greeter
	affiliation   *Affiliation
	settings      Settings
	lock          *ChangeLock
	onTick        func(now time.Time)
	voterProblem  func(*strong.PeerStatus) string
	suspendsVotes func() bool
	work          sync.WaitGroup // removal notices in flight; Run waits for them
}

// NewManager returns a Manager. The caller must start Run.
func NewManager(c *Config) *Manager {
	return &Manager{
		self: c.Name, log: c.Logger, raft: c.Raft, roster: c.Greeter.roster, greeter: c.Greeter,
		affiliation: c.Greeter.affiliation, settings: c.Settings, lock: c.Lock, onTick: c.OnTick,
		voterProblem: c.VoterProblem, suspendsVotes: c.SuspendsVotes,
	}
}

// sendNotice tells the member at addr that it has been removed, or is about to be added again. A
// failure is only logged.
func (ms *Manager) sendNotice(ctx context.Context, addr string, v *removalNotice) {
	body, err := wire.Marshal(v)
	if err == nil {
		_, err = ms.greeter.Call(ctx, peerrpc.MethodNotice, addr, body)
	}
	if err != nil {
		ms.log.Debug("failed to notify a member of its membership status", "member", v.Name,
			"removed", v.Removed, "err", err)
	}
}

// Evict commits the removal of another member, even if it has not been added yet, so that no later
// leader adds it. On success, it calls the given callback before it releases the ChangeLock. It
// returns tiers.ErrNewConfigNoQuorum if the quorum needs the member. It does nothing while an
// operator's change is in flight or if this member is not the leader.
func (ms *Manager) Evict(ctx context.Context, name string, removed func(hadVote bool)) error {
	return ms.unlessBusy(ctx, func() error {
		target := ms.roster.seatOf(name)
		if err := ms.removeOrDemote(ctx, &target); err != nil {
			return err
		}
		removed(target.Votes)
		return nil
	})
}

// StepDown transfers leadership to one of the named voters, provided that the cluster has a quorum
// without this member. Like Evict, it may do nothing.
func (ms *Manager) StepDown(ctx context.Context, voters []string) error {
	return ms.unlessBusy(ctx, func() error {
		_, err := ms.transferLeadership(ctx, voters, false)
		return err
	})
}

// unlessBusy runs an automatic change on the leader. It interrupts the reconciler, which may be
// waiting for a slow or dead member to catch up. It does nothing while an operator's change is in
// flight.
func (ms *Manager) unlessBusy(ctx context.Context, change func() error) error {
	if !ms.lock.enter() {
		return nil
	}
	err := ms.lock.begin(ctx)
	ms.lock.leave() // an operator's request now waits for its turn instead of failing
	if err != nil {
		return err
	}
	defer ms.lock.end()
	if !ms.raft.Leads() {
		return nil
	}
	return change()
}
