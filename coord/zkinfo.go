package coord

import (
	"slices"

	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
)

// zooKeeperInfo returns the state of the node's member for ZooKeeper's monitoring tools.
func (n *Node) zooKeeperInfo() (i zkhost.Info) {
	i.DataDir = n.Disk().Dir
	i.DataDirSize = freespace.UsedBy(i.DataDir)
	if n.running.Err() != nil || n.ReadyErr() != nil {
		return i
	}

	s, f := n.Status(), n.Metrics()
	i.Mode, i.ReadOnly = zooKeeperMode(s), s.ReadOnly
	i.ID, i.Zxid, i.Term = n.Number(s.Member), tiers.Zxid(s.Zxid), s.Term
	i.Znodes = s.Tree.Znodes + s.Discovery.Znodes
	i.Ephemerals = s.Tree.Ephemerals + s.Discovery.Ephemerals
	i.DataBytes = s.Tree.DataBytes + s.Discovery.DataBytes
	i.Sessions, i.LocalSessions, i.Watches = s.Tree.Sessions, s.Sessions.Local, n.Stats().Watches
	i.LeaderID, i.LeaderAddress, i.Membership = n.Number(s.Leader), s.LeaderAddress, n.Membership()
	i.Fsync, i.Snapshot = f.Fsync, f.Snapshot
	i.LastProposal, i.MinProposal, i.MaxProposal = f.LastProposal, f.MinProposal, f.MaxProposal
	i.LeadsSince, i.SnapshotZxid, i.SnapshotTime = f.LeadsSince, f.SnapshotZxid, f.SnapshotTime

	learners := n.learners(&s)
	countLearners(&i, s.Members, learners)
	for name, synced := range learners {
		if synced {
			i.Synced = append(i.Synced, n.Number(name))
		}
	}
	return i
}

// zooKeeperMode returns ZooKeeper's name for the member's role. A member that only waits for its
// vote, as after joining, already counts as a follower.
func zooKeeperMode(n Status) string {
	nonVoter := slices.ContainsFunc(n.Members, func(m Member) bool {
		return m.Name == n.Member && m.Role == string(Replica)
	})
	switch {
	case n.RaftState == "leader" && len(n.Members) <= 1:
		return "standalone"
	case n.RaftState == "leader":
		return "leader"
	case n.Role == Replica, nonVoter && !slices.Contains(n.Demoted, n.Member):
		return "observer"
	}
	return "follower"
}

// learners returns the members that are in contact with n as their leader, which ZooKeeper calls
// learners, and whether each is synced. A member is synced unless it lags or is quarantined.
//
// Gossip's states cannot be used here: they change late, and a member that is partitioned only from
// the leader stays alive.
func (n *Node) learners(s *Status) (synced map[string]bool) {
	synced = fromMember(n, func(m *member) map[string]bool { return m.strong.Followers() })
	for name := range synced {
		if s.Checksum != nil && slices.Contains(s.Checksum.Quarantined, name) {
			synced[name] = false
		}
	}
	return synced
}

// countLearners sets the voter, follower and observer counts of i.
func countLearners(i *zkhost.Info, members []Member, learners map[string]bool) {
	for _, m := range members {
		all, allSynced := &i.Observers, &i.SyncedObservers
		if m.Role == string(Voter) {
			all, allSynced = &i.Followers, &i.SyncedFollowers
			i.Voters++
		}
		synced, connected := learners[m.Name]
		if !connected || m.Role == "" {
			continue
		}
		*all++
		if synced {
			*allSynced++
		}
	}
}

// zooKeeperSessions implements zkhost.Host.SessionList.
func (n *Node) zooKeeperSessions() (list []zkhost.Session) {
	for _, s := range n.SessionList() {
		list = append(list, zkhost.Session{ID: s.ID, Timeout: s.Timeout, Heard: s.Heard,
			Ephemerals: s.Ephemerals})
	}
	return list
}
