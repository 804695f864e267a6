package strong

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Fresh reports whether this member has never belonged to a cluster: no log, no vote, no snapshot.
func (t *Tier) Fresh() (bool, error) {
	has, err := raft.HasExistingState(t.stores.Log, t.stores.Stable, t.stores.Snapshots)
	if err != nil {
		return false, fmt.Errorf("strong: look for existing state: %w", err)
	}
	return !has, nil
}

// Bootstrap forms the cluster of these voters, this one among them. It must be called at exactly
// one of them, ever; the others learn of it by replication. Error: it has state already.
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
		return fmt.Errorf("strong: form the cluster of %d voters: %w", len(voters), err)
	}
	return nil
}

// Servers is raft's latest configuration as this member knows it; empty before it belongs to a
// cluster.
func (t *Tier) Servers() []Server { return serversOf(t.configuration()) }

// Add makes a member part of the cluster, as a voter or as a replica (which gets the log and
// answers reads, but has no vote). A new voter starts as a replica and gets its vote once it has
// caught up, so that it never counts towards a majority that it would only hold up. Leaders only;
// one change at a time. Errors: raft's, ctx's.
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
		return fmt.Errorf("strong: %s has not caught up, so it gets no vote yet: %w", s.Name, err)
	}
	if err := t.await(t.raft.AddVoter(id, addr, 0, t.cfg.Patience)); err != nil {
		return fmt.Errorf("strong: give %s its vote: %w", s.Name, err)
	}
	return nil
}

// Without tells how many voters there are but that member, and how many of them answer. Before a
// caller removes it or takes its vote, these must be a majority: else nothing can be committed.
func (t *Tier) Without(ctx context.Context, name string) (there, of int) {
	rest := slices.DeleteFunc(votersOf(t.configuration()), func(v string) bool { return v == name })
	return len(t.Reachable(ctx, rest)), len(rest)
}

// Remove takes a member out of the cluster. Leaders only; see Without.
func (t *Tier) Remove(name string) error {
	if err := t.members.recommitConfig(); err != nil {
		return err
	}
	if err := t.await(t.raft.RemoveServer(raft.ServerID(name), 0, t.cfg.Patience)); err != nil {
		return fmt.Errorf("strong: remove %s: %w", name, err)
	}
	return nil
}

// Demote takes a voter's vote; it stays as a replica. Leaders only; see Without.
func (t *Tier) Demote(name string) error {
	if err := t.members.recommitConfig(); err != nil {
		return err
	}
	if err := t.await(t.raft.DemoteVoter(raft.ServerID(name), 0, t.cfg.Patience)); err != nil {
		return fmt.Errorf("strong: take the vote of %s: %w", name, err)
	}
	return nil
}

// Reachable returns those of the named members that answer within a few heartbeats; this one does.
func (t *Tier) Reachable(ctx context.Context, names []string) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, 5*t.cfg.Heartbeat)
	defer cancel()
	answered := make(chan string, len(names))
	var asks sync.WaitGroup
	for _, name := range names {
		asks.Go(func() {
			if name == t.cfg.Name {
				answered <- name
			} else if _, err := t.members.statusOf(ctx, name); err == nil {
				answered <- name
			}
		})
	}
	asks.Wait()
	close(answered)
	there := make(map[string]bool)
	for name := range answered {
		there[name] = true
	}
	return there
}

// Handover gives the leadership, if this member has it, to the voter that has the most of the log:
// always to a named one, as a transfer to the first that answers can race a step-down. Errors: no
// other voter answers, raft's, ctx's.
func (t *Tier) Handover(ctx context.Context) error {
	voters, _ := t.voters()
	if len(voters) == 0 {
		return nil
	}
	return t.HandoverTo(ctx, voters)
}

// HandoverTo is Handover to one of these other voters.
func (t *Tier) HandoverTo(ctx context.Context, voters []string) error {
	if t.raft.State() != raft.Leader {
		return nil
	}
	var best string
	var bestIndex uint64
	for _, v := range voters {
		callCtx, cancel := context.WithTimeout(ctx, 5*t.cfg.Heartbeat)
		s, err := t.members.statusOf(callCtx, v)
		cancel()
		if err == nil && s.Disk == "" && (best == "" || s.LastIndex > bestIndex) {
			best, bestIndex = v, s.LastIndex
		}
	}
	if best == "" {
		return errors.New(
			"strong: no other voter answers, so the leadership stays here until this member stops",
		)
	}
	addr, err := t.address(best)
	if err != nil {
		return err
	}
	moved := make(chan error, 1)
	f := t.raft.LeadershipTransferToServer(raft.ServerID(best), raft.ServerAddress(addr))
	t.work.Go(func() { moved <- t.await(f) })
	select {
	case err = <-moved:
		if err != nil {
			return fmt.Errorf("strong: hand the leadership to %s: %w", best, err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("strong: hand the leadership to %s: %w", best, context.Cause(ctx))
	}
}

// Leader returns the leader as this member knows it; empty for none.
func (t *Tier) Leader() (name, addr string) {
	a, id := t.raft.LeaderWithID()
	return string(id), string(a)
}

// LeaderChanged returns a channel that is closed at the next change of leader.
func (t *Tier) LeaderChanged() <-chan struct{} { return t.lead.changed() }

// Leads reports whether this member is the leader and has started its term.
func (t *Tier) Leads() bool { return t.leaderTerm() != 0 }

// Progress returns how far those of the named members have applied the log that answer within a few
// heartbeats.
func (t *Tier) Progress(ctx context.Context, names []string) map[string]uint64 {
	ctx, cancel := context.WithTimeout(ctx, 5*t.cfg.Heartbeat)
	defer cancel()
	var mu sync.Mutex
	var asks sync.WaitGroup
	applied := make(map[string]uint64)
	for _, name := range names {
		asks.Go(func() {
			s := t.peerStatus()
			if name != t.cfg.Name {
				var err error
				if s, err = t.members.statusOf(ctx, name); err != nil {
					return
				}
			}
			mu.Lock()
			applied[name] = s.Applied
			mu.Unlock()
		})
	}
	asks.Wait()
	return applied
}

// Admit says that this member takes part in the forming of a new cluster, so it can't be taken for
// another.
func (t *Tier) Admit() { t.self.admission.open.Store(true) }
