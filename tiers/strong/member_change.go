package strong

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Fresh reports whether this member has never belonged to a cluster, which means that its stores
// contain no log, vote or snapshot.
func (t *Tier) Fresh() (bool, error) {
	has, err := raft.HasExistingState(t.stores.Log, t.stores.Stable, t.stores.Snapshots)
	if err != nil {
		return false, fmt.Errorf("strong: check for existing Raft state: %w", err)
	}
	return !has, nil
}

// Bootstrap forms a new cluster of the given voters, which must include this member. It must be
// called exactly once, on only one of the voters; the others receive the configuration by
// replication. It fails if the member already has Raft state.
func (t *Tier) Bootstrap(voters []Server) error {
	var c raft.Configuration
	for _, v := range voters {
		c.Servers = append(
			c.Servers,
			raft.Server{
				Suffrage: raft.Voter, ID: raft.ServerID(v.Name),
				Address: raft.ServerAddress(v.Address),
			},
		)
	}
	t.Admit()
	if err := t.await(t.raft.BootstrapCluster(c)); err != nil {
		return fmt.Errorf("strong: bootstrap a cluster of %d voters: %w", len(voters), err)
	}
	t.elections.begin()
	return nil
}

// Servers returns the latest Raft configuration known to this member. It is empty until the member
// belongs to a cluster.
func (t *Tier) Servers() []Server { return serversOf(t.configuration()) }

// Add adds a member to the cluster as a voter or as a non-voter. A non-voter replicates the log and
// serves reads but does not count toward a quorum. A new voter first joins as a non-voter and is
// promoted once it has caught up, so that it cannot delay commits.
//
// Add must be called on the leader, and only one membership change may run at a time. It fails if
// Raft rejects the change or ctx is canceled.
func (t *Tier) Add(ctx context.Context, s Server) error {
	known := false
	for _, old := range t.Servers() {
		if old.Name == s.Name {
			if old.Voter == s.Voter && old.Address == s.Address {
				return nil
			}
			known = true
		}
	}
	if err := t.members.recommitConfig(); err != nil {
		return err
	}
	if err := t.members.releaseAddress(s); err != nil {
		return err
	}
	id, addr := raft.ServerID(s.Name), raft.ServerAddress(s.Address)
	if !s.Voter || !known {
		if err := t.await(t.raft.AddNonvoter(id, addr, 0, t.cfg.Patience)); err != nil {
			return fmt.Errorf("strong: add %s: %w", s.Name, err)
		}
	}
	if !s.Voter {
		return nil
	}
	if err := t.members.awaitCaughtUp(ctx, s.Name); err != nil {
		return fmt.Errorf("strong: cannot promote %s to voter: it has not caught up: %w",
			s.Name, err)
	}
	// This member may have lost and regained the leadership while it waited.
	if err := t.members.recommitConfig(); err != nil {
		return err
	}
	if err := t.await(t.raft.AddVoter(id, addr, 0, t.cfg.Patience)); err != nil {
		return fmt.Errorf("strong: promote %s to voter: %w", s.Name, err)
	}
	return nil
}

// Without returns the number of reachable voters and the total number of voters, both excluding the
// named member. Before removing or demoting that member, the caller must check that the reachable
// voters form a quorum; otherwise the cluster could not commit anything afterwards.
func (t *Tier) Without(ctx context.Context, name string) (there, of int) {
	rest := slices.DeleteFunc(votersOf(t.configuration()), func(v string) bool { return v == name })
	return len(t.Reachable(ctx, rest)), len(rest)
}

// Remove removes a member from the Raft configuration. It must be called on the leader. Use Without
// first to check that a quorum remains.
func (t *Tier) Remove(name string) error {
	if err := t.members.recommitConfig(); err != nil {
		return err
	}
	if err := t.await(t.raft.RemoveServer(raft.ServerID(name), 0, t.cfg.Patience)); err != nil {
		return fmt.Errorf("strong: remove %s: %w", name, err)
	}
	return nil
}

// Demote turns a voter into a non-voter. It must be called on the leader. Use Without first to
// check that a quorum remains.
func (t *Tier) Demote(name string) error {
	if err := t.members.recommitConfig(); err != nil {
		return err
	}
	if err := t.await(t.raft.DemoteVoter(raft.ServerID(name), 0, t.cfg.Patience)); err != nil {
		return fmt.Errorf("strong: demote %s to non-voter: %w", name, err)
	}
	return nil
}

// Reachable returns the set of named members that respond within five heartbeats. This member
// always counts as reachable.
func (t *Tier) Reachable(ctx context.Context, names []string) map[string]bool {
	reachable := make(map[string]bool)
	for name := range t.Progress(ctx, names) {
		reachable[name] = true
	}
	return reachable
}

// Leader returns the name and address of the current leader, or empty strings if this member knows
// of none.
func (t *Tier) Leader() (name, addr string) {
	a, id := t.raft.LeaderWithID()
	return string(id), string(a)
}

// LeaderChanged returns a channel that is closed at the next change of leader.
func (t *Tier) LeaderChanged() <-chan struct{} { return t.lead.changed() }

// Leads reports whether this member is the leader and has committed the first entry of its term.
func (t *Tier) Leads() bool { return t.leaderTerm() != 0 }

// Progress returns the applied log index of each named member. Members that do not respond within
// five heartbeats are omitted.
func (t *Tier) Progress(ctx context.Context, names []string) map[string]uint64 {
	ctx, cancel := context.WithTimeout(ctx, t.extended(5*t.cfg.Heartbeat))
	defer cancel()
	var mu sync.Mutex
	var probes sync.WaitGroup
	applied := make(map[string]uint64)
	for _, name := range names {
		probes.Go(func() {
			s, err := t.StatusOf(ctx, name)
			if err != nil {
				return
			}
			mu.Lock()
			applied[name] = s.Applied
			mu.Unlock()
		})
	}
	probes.Wait()
	return applied
}

// Admit lets a member with an empty data directory take part in Raft without the identity check of
// Config.Guard. Call it only on members that are forming a new cluster, which cannot be mistaken
// for a previous member.
func (t *Tier) Admit() { t.self.admission.open.Store(true) }
