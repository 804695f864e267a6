package migration

import (
	"crypto/sha256"
	"iter"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Znode is the complete state of a znode. At most one of Owner, Container and TTL is set.
type Znode struct {
	Data                []byte // nil for ZooKeeper's null data
	ACL                 []tiers.ACL
	Czxid, Mzxid, Pzxid tiers.Zxid
	Ctime, Mtime        int64
	Version, Aversion   int32
	Creates             int32 // the number of children ever created
	Owner               tiers.SessionID
	Container           bool
	TTL                 time.Duration
}

// Sessions maps live sessions to their timeouts.
type Sessions = map[tiers.SessionID]time.Duration

// Member is a founding member of an imported cluster.
type Member struct {
	Name, Address string
	Voter         bool
}

// Cluster describes the cluster that an import creates. Members that import the same znodes and
// sessions with the same Cluster have identical state, and need no bootstrap.
type Cluster struct {
	Key     []byte // the cluster's secret
	Zxid    tiers.Zxid
	Time    time.Time
	Members []Member
	State   State
	// Config is the initial content of /zookeeper/config, including the version line, or empty.
	Config string

	Tick, MinSessionTimeout, MaxSessionTimeout time.Duration
}

// Identity returns the identity of a founding member's data directory.
func (c *Cluster) Identity(name string) [16]byte {
	sum := sha256.Sum256([]byte("strata founder " + string(c.Key) + name))
	return [16]byte(sum[:16])
}

// Builder collects the znodes of an import in any order. It starts with the built-in znodes.
type Builder interface {
	// Put adds or replaces a znode. It does not retain z.
	Put(path string, z *Znode)
	Remove(path string)
}

// Export is the replicated state of a member or a backup.
type Export struct {
	Zxid     tiers.Zxid
	Sessions Sessions
	// Znodes yields parents before their children. The Znode is valid until the next iteration.
	Znodes iter.Seq2[string, *Znode]
	// Unordered, if not nil, yields the same znodes in any order, which is faster.
	Unordered iter.Seq2[string, *Znode]
	// Term and Index identify the last log entry, and Voters lists the last Raft configuration.
	// They are zero for a backup.
	Term, Index uint64
	Voters      []string
	// Settings are the encoded cluster settings, from which package transfer derives State and the
	// prefixes of the routes that are outside the replicated tree.
	Settings     []byte
	State        State
	Unreplicated []string
}

// All yields the znodes in any order.
func (x *Export) All() iter.Seq2[string, *Znode] {
	if x.Unordered != nil {
		return x.Unordered
	}
	return x.Znodes
}
