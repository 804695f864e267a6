package zkhost

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Info is the member state that four-letter words and AdminServer commands report. Unset
// fields are reported as zero.
type Info struct {
	Mode string // leader, follower, observer or standalone; empty if not serving
	// ReadOnly is true in read-only mode, which is then reported instead of Mode.
	ReadOnly bool
	// Version, Built and Started default to the running binary and the start of the listener.
	Version string
	Built   time.Time
	ID      int64 // the member's number, which is its ZooKeeper server ID
	Started time.Time

	Zxid       tiers.Zxid // the last zxid that this member has applied
	Term       uint64     // the current Raft term
	Znodes     int
	Ephemerals int
	DataBytes  int64

	Sessions      int // sessions registered in the replicated tree, cluster-wide
	LocalSessions int // sessions that exist only on this member
	Watches       int // watches set on this member

	LeadsSince time.Time // when this member became leader; zero if it is not the leader
	// Voters is the number of voters in the cluster, including this member.
	Voters int
	// Followers and Observers count the voters and non-voters that are in contact with this
	// leader. SyncedFollowers and SyncedObservers count those of them that are up to date.
	Followers, SyncedFollowers, Observers, SyncedObservers int
	// Synced holds the IDs of the followers and observers that are up to date.
	Synced        []int64
	LeaderID      int64
	LeaderAddress string // empty if no leader is known
	// Membership is the contents of /zookeeper/config. It is empty if the cluster has never had
	// more than one member.
	Membership string

	Fsync, Snapshot tiers.Measure
	// LastProposal, MinProposal and MaxProposal are the sizes in bytes of the log entries that this
	// member proposed as leader. They are -1 until the first proposal.
	LastProposal, MinProposal, MaxProposal int64
	// SnapshotZxid and SnapshotTime describe the latest snapshot. SnapshotTime is zero if there is
	// none.
	SnapshotZxid tiers.Zxid
	SnapshotTime time.Time

	DataDir     string
	DataDirSize int64 // in bytes, including the log
}

// Session describes a session for the four-letter word "dump".
type Session struct {
	ID         tiers.SessionID
	Timeout    time.Duration // 0 if unknown
	Heard      time.Time     // time of the client's last heartbeat; zero if unknown
	Ephemerals []string      // sorted paths of the session's ephemeral znodes
}
