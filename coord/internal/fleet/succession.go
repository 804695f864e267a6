package fleet

import (
	"fmt"
	"time"
)

// An instance keeps its cluster's ID through any outage, and passes it on to new instances. That
// prevents a second cluster, because a lost cluster looks just like a partitioned one. Only an
// operator ends the wait, with a recovery or an offline restore. Both record the ID of the cluster
// that they replace in a datadir.Lineage, which spreads with the instances' status.
//
// An instance without a vote joins a cluster that supersedes its own once its own has had no leader
// for successionDelay. A copy that someone restores beside a working cluster therefore attracts no
// instance. A voter never joins by itself, because its data may be newer than the new cluster's. A
// member that has received no data yet is simply stopped.

// successionDelay is longer than an election.
const successionDelay = 5 * time.Second

// isLost reports whether the instance has searched for its cluster's leader in vain for
// successionDelay.
func (e *exchange) isLost() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return !e.leaderlessSince.IsZero() && time.Since(e.leaderlessSince) >= successionDelay
}

// isSuperseded reports whether the cluster in which this instance votes has been replaced.
func (e *exchange) isSuperseded() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.successor != ""
}

// supersedes reports whether the cluster in a peer's status replaces the one in s.
func supersedes(x *Status, s *State) bool {
	return s.Cluster != "" && x.Cluster != s.Cluster && x.Lineage.Supersedes(s.Cluster, s.Lineage)
}

// followSuccessor updates the instance from the status of a peer whose cluster supersedes its own.
func (e *exchange) followSuccessor(x *Status) {
	if !e.isLost() {
		e.reportRival(x)
		return
	}
	var previous State
	err := e.instance.dir.remember(func(s *State) bool {
		if !supersedes(x, s) { // another response came first
			return false
		}
		previous = *s
		s.Lineage = x.Lineage.Replacing(s.Cluster, s.Lineage)
		s.Cluster, s.Members = x.Cluster, x.memberAddresses()
		return !s.Votes
	})
	log := e.instance.log.With("previous", previous.Cluster, "cluster", x.Cluster)
	if err != nil {
		log.Warn("failed to save the ID of the recovered cluster", "err", err)
	}
	switch {
	case previous.Cluster == "":
	case !previous.Votes:
		log.Warn("joining the cluster that was recovered or restored in place of this instance's")
		e.mu.Lock()
		e.leaderlessSince, e.successor = time.Now(), ""
		e.mu.Unlock()
		e.reportSoon.Set()
	default:
		e.mu.Lock()
		known := e.successor == x.Cluster
		e.successor = x.Cluster
		e.mu.Unlock()
		if m := e.instance.Member(); !known && m != nil && !m.Raft().Untouched() {
			log.Error("this voter cannot join the recovered cluster", "err", e.instance.LeaderErr())
		}
	}
}

// rivalLogInterval is the interval at which a leader reports a cluster that supersedes its own.
const rivalLogInterval = time.Minute

// reportRival logs an error if this instance leads a cluster that the peer's cluster supersedes.
func (e *exchange) reportRival(x *Status) {
	m := e.instance.Member()
	if m == nil || !m.Raft().Leads() {
		return
	}
	e.rivalLog.Do(func() {
		e.instance.log.Error("another cluster was recovered or restored in place of this one, and both can grant the same locks; back up one of them, stop its voters, and move their directories aside",
			"cluster", m.ClusterID(), "other", x.Cluster, "address", x.Address)
	})
}

// LeaderErr returns an error with the absent voters and the remedy if the instance knows a cluster,
// but its last search for the leader has failed.
func (i *Instance) LeaderErr() error {
	state, e := i.dir.State(), i.peers
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case state.Cluster == "" || e.leaderlessSince.IsZero():
		return nil
	case e.successor != "" && state.Votes:
		return fmt.Errorf("cluster %s was recovered or restored as cluster %s: restart this instance with an empty directory in place of %s",
			state.Cluster, e.successor, i.dir.path)
	}
	return fmt.Errorf("no leader of cluster %s is reachable: %s, or repair the network; if most voters are permanently lost, run strata recover or strata restore as described in docs/backup.md#recover-a-fleet",
		state.Cluster, describeWait(e.absent))
}

// LostErr is like LeaderErr, but returns nil until the search has failed for longer than an election
// takes.
func (i *Instance) LostErr() error {
	if !i.peers.isLost() {
		return nil
	}
	return i.LeaderErr()
}

// waitLogInterval is the interval at which an instance logs that it has no leader.
const waitLogInterval = time.Minute

// reportWait logs LostErr, unless the instance is stopping.
func (e *exchange) reportWait() {
	err := e.instance.LostErr()
	if err == nil || e.instance.handover.stopping() {
		return
	}
	e.waitLog.Do(func() { e.instance.log.Warn("this instance's fleet has no leader", "err", err) })
}
