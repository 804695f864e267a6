package tiers

import (
	"fmt"
	"log/slog"
	"time"
)

// Zxid is a transaction ID: a position in the commit order of the replicated tree. It increases by
// one with each successful transaction and never decreases, even across restarts and restores. Zero
// denotes the empty tree.
type Zxid int64

func (z Zxid) String() string { return fmt.Sprintf("0x%x", uint64(z)) }

// SessionID uniquely identifies a session across all members and restarts. Zero means no session.
// The 15 bits after the sign bit hold the number of the member that opened the session (see
// [SessionID.Home]).
type SessionID int64

func (id SessionID) String() string { return fmt.Sprintf("0x%x", uint64(id)) }

// LogValue makes every log format print the ID as [SessionID.String] does.
func (id SessionID) LogValue() slog.Value { return slog.StringValue(id.String()) }

// From the most significant bit, a SessionID consists of a zero sign bit, the member's number, the
// member's incarnation and a counter.
const (
	sessionIncarnationBits = 20
	sessionCounterBits     = 28
)

// MaxDepth is the maximum depth of a znode in the replicated tree. Depth is limited because each
// level adds a cost proportional to the length of its path.
const MaxDepth = 1000

// NewSessionID builds a session ID from a member's number, its incarnation and a counter. ok is
// false if member is zero or if a value exceeds its bit field.
func NewSessionID(member, incarnation, counter uint32) (id SessionID, ok bool) {
	if member == 0 || member >= 1<<15 || incarnation >= 1<<sessionIncarnationBits ||
		counter >= 1<<sessionCounterBits {
		return 0, false
	}
	return SessionID(uint64(member)<<(sessionIncarnationBits+sessionCounterBits) |
		uint64(incarnation)<<sessionCounterBits | uint64(counter)), true
}

// Home returns the number and the incarnation of the member that opened the session. The number
// starts again at 1 after 32,767.
func (id SessionID) Home() (member, incarnation uint32) {
	u := uint64(id)
	return uint32(u >> (sessionIncarnationBits + sessionCounterBits) & (1<<15 - 1)),
		uint32(u >> sessionCounterBits & (1<<sessionIncarnationBits - 1))
}

// Stat is the metadata of a znode. Times are milliseconds since the Unix epoch.
type Stat struct {
	Czxid          Zxid      // zxid of the transaction that created the znode
	Mzxid          Zxid      // zxid of the transaction that last set the data
	Ctime          int64     // creation time
	Mtime          int64     // time at which the data was last set
	Version        int32     // number of changes to the data
	Cversion       int32     // number of changes to the list of children
	Aversion       int32     // number of changes to the ACL
	EphemeralOwner SessionID // the session that owns an ephemeral znode; otherwise 0
	DataLength     int32     // length of the data, in bytes
	NumChildren    int32
	Pzxid          Zxid // zxid of the transaction that last created or deleted a child
}

// Perm is a set of permissions in an ACL entry.
type Perm int32

const (
	PermRead Perm = 1 << iota
	PermWrite
	PermCreate
	PermDelete
	PermAdmin
	PermAll = PermRead | PermWrite | PermCreate | PermDelete | PermAdmin
)

// Identity identifies a caller, or the callers that an ACL entry applies to. It is an ID within an
// authentication scheme such as "world", "ip", "digest", "auth" or "super".
type Identity struct{ Scheme, ID string }

// ACL is one entry of a znode's access control list. Entries only grant permissions.
type ACL struct {
	Perms Perm
	Who   Identity
}

// OpenACL grants all permissions to everyone, like ZooKeeper's OPEN_ACL_UNSAFE.
var OpenACL = []ACL{{Perms: PermAll, Who: Identity{Scheme: "world", ID: "anyone"}}}

// CreateMode is the type of znode that OpCreate creates. The numeric values match ZooKeeper's
// create flags.
type CreateMode int32

const (
	Persistent CreateMode = iota
	Ephemeral
	PersistentSequential
	EphemeralSequential
	Container
	PersistentTTL
	PersistentSequentialTTL
	// ContainerSequential has no create flag of its own in ZooKeeper. It results from a
	// createContainer request with a sequential flag.
	ContainerSequential
)

// IsEphemeral reports whether the znode is owned by a session and is deleted when that session
// ends.
func (m CreateMode) IsEphemeral() bool { return m == Ephemeral || m == EphemeralSequential }

// IsSequential reports whether a sequence number, taken from a counter in the parent, is appended
// to the znode's name.
func (m CreateMode) IsSequential() bool {
	return m == PersistentSequential || m == EphemeralSequential || m == PersistentSequentialTTL ||
		m == ContainerSequential
}

// IsContainer reports whether the znode is deleted automatically after its last child is deleted.
func (m CreateMode) IsContainer() bool { return m == Container || m == ContainerSequential }

// IsTTL reports whether the znode is deleted automatically once it has no children and has not been
// modified for its time to live (TTL).
func (m CreateMode) IsTTL() bool { return m == PersistentTTL || m == PersistentSequentialTTL }

// MaxTTL is the maximum TTL of a znode. TTLs are stored as 40 bits of milliseconds.
const MaxTTL = (1<<40 - 1) * time.Millisecond
