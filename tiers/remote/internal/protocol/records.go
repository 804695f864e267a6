package protocol

// Records are encoded as msgpack arrays, so field order is part of the wire format. Add fields only
// at the end of a record; see internal/wire.

// Identity is the wire form of tiers.Identity.
type Identity struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Scheme, ID string
}

// ACL is the wire form of tiers.ACL.
type ACL struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Perms      int32
	Scheme, ID string
}

// Query is the wire form of tiers.Query.
type Query struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string
	Want     uint8
	Session  int64
	Caller   []Identity
	Fresh    bool
	Local    bool
	AtLeast  int64
	Prefix   bool
	Watch    WatchSpec
	After    uint64 // KindFollow only: the request that must precede it, or 0
	Revision int64
	Trace    string // see tiers.WithTrace
	Waits    bool
}

// WatchSpec asks the member to set a watch. The agent chooses the watch's number, which identifies
// it in events.
type WatchSpec struct {
	_msgpack      struct{} `msgpack:",as_array"`
	Number        uint64   // 0 if the request arms no watch
	Scope         uint8
	Rearm         bool
	Since         int64
	ExpectMissing bool
	// Replaces is the number of an earlier watch to remove once this one is armed.
	Replaces uint64
}

// Txn is the wire form of tiers.Txn.
type Txn struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Request  uint64
	Caller   []Identity
	Ops      []Op
	Note     string
	Trace    string // see tiers.WithTrace
	Waits    bool
	Lines    bool // the member may queue it if throttled: neither Waits nor Waited is set
}

// Op is the wire form of tiers.Op.
type Op struct {
	_msgpack struct{} `msgpack:",as_array"`
	Kind     uint8
	Path     string
	Data     []byte
	Mode     int32
	TTL      int64 // nanoseconds
	ACL      []ACL
	Version  int32
}

// Stat is the wire form of tiers.Stat.
type Stat struct {
	_msgpack                          struct{} `msgpack:",as_array"`
	Czxid, Mzxid, Pzxid, Ctime, Mtime int64
	Version, Cversion, Aversion       int32
	EphemeralOwner                    int64
	DataLength, NumChildren           int32
}

// View is the wire form of tiers.View.
type View struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Zxid      int64
	Staleness int64 // nanoseconds
	Data      []byte
	Children  []string
	Count     int32
	ACL       []ACL
	Stat      Stat
	Armed     bool
	History   []Revision
	Losses    LossList
}

// Revision is the wire form of tiers.Revision.
type Revision struct {
	_msgpack struct{} `msgpack:",as_array"`
	Number   int64
	Zxid     int64
	Time     int64 // milliseconds since the Unix epoch
	Who      []Identity
	Member   string
	Note     string
	Size     int64
	Deleted  bool
}

// Result is the wire form of tiers.Result.
type Result struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string
	Stat     Stat
	Err      Failure
}

// WriteID is the wire form of tiers.WriteID.
type WriteID struct {
	_msgpack            struct{} `msgpack:",as_array"`
	Member, Incarnation uint32
	Number              uint64
}

// Response is the response to a read or a transaction.
type Response struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Zxid     int64
	Write    WriteID
	View     View
	Results  []Result
	Safe     LeaseReport // lease of the transaction's session
}

// LeaseReport states for how long a session is guaranteed not to expire, counted from the request's
// arrival at the member. The agent counts from the time it sent the request, so its deadline is
// never too late.
type LeaseReport struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Owns      bool     // the session owns ephemeral znodes, such as locks, that need a lease
	For       int64    // time until the lease ends, in nanoseconds; may be negative
	Certainty Certainty
}

// Event is a watch event that a member sends to an agent. It lists the numbers of the agent's
// watches that the change triggered.
type Event struct {
	_msgpack struct{} `msgpack:",as_array"`
	Watches  []uint64
	Type     int32
	Path     string
	Zxid     int64
	ACL      []ACL
	Data     []byte
}

// Hello is the first request on a connection.
type Hello struct {
	_msgpack struct{} `msgpack:",as_array"`
	Release  string
	Pieces   bool // this is an agent's secondary connection, for chunks of large values
}

// Welcome is the response to a Hello.
type Welcome struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Member   string
	Members  []string // addresses at which members serve agents
	Paths    []Contract
	Alone    bool  // the member has no quorum
	Now      int64 // the member's clock: milliseconds since the Unix epoch
	Zxid     int64
	Cluster  string // cluster ID; empty if the member does not know it yet
	Relayed  bool   // the connection passes through a relay
	MaxTxn   int    // limit for a transaction's data in bytes; 0 if unknown
	Cut      bool   // like Alone, but set only by members that send Topology.Cut
	Leads    bool   // the member is the leader
	From     string // the agent's address as seen by the member
	WriteIDs bool   // the member can look up qualified write IDs by xid
	Replaced string // sent by a relay: the cluster that it used before it adopted Cluster

	Quarantined []string // as in Topology
}

// Contract is the wire form of the tiers.Contract of the route at Prefix.
type Contract struct {
	_msgpack            struct{} `msgpack:",as_array"`
	Prefix              string
	Tier                string
	Linearizable        bool
	MaxStaleness        int64 // nanoseconds
	Conditional         bool
	Multi               bool
	Sequential          bool
	SequentialPerMember bool
	Ephemeral           bool
	Expiring            bool
	ACLs                bool
	ReplicatedZxids     bool
	MinorityWritable    bool
	Histories           bool
}

// Attach is the request to open a new session (KindOpen) or to resume an existing one on this
// connection (KindAttach).
type Attach struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Password []byte
	Timeout  int64 // nanoseconds
	Seen     int64 // the highest zxid that the session's client has seen; 0 if unknown
	Counts   bool  // the session is subject to rate limits; the agent retries if throttled
}

// CloseSession is the request to close a session. If the session is not attached to this
// connection, the member first attaches it with the ID and password in the Lease field.
type CloseSession struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Attachment uint64
	Lease      Attach
}

// AttachResponse is the response to a request that opens or attaches a session. Later messages
// refer to the attached session by that request's number.
type AttachResponse struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Session  int64
	Password []byte
	Timeout  int64 // nanoseconds
	Safe     LeaseReport
}

// TouchResponse is the response to a batch of session heartbeats. It has one lease report for each
// session, in the order of the request.
type TouchResponse struct {
	_msgpack struct{} `msgpack:",as_array"`
	Safe     []LeaseReport
}

// OutcomeQuery requests the outcome of a transaction.
type OutcomeQuery struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Request  uint64
	Sent     int64 // lower bound of the send time, in Unix milliseconds by a member's clock
	Settle   bool
	Password []byte // the session's password, which proves ownership
}

// Outcome is the response to an OutcomeQuery.
type Outcome struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Fate     uint8
	Write    WriteID
	Zxid     int64
	Path     string
	Op       int32
	Why      Failure // the cause, for tiers.FateFailed
	Version  int32   // see tiers.Outcome.Version; not sent by 0.2.0
}

// Certainty states whether the member knows for sure if a session owns ephemeral znodes, as
// reported in LeaseReport.Owns. The values are part of the wire format.
type Certainty uint8

const (
	// CertaintyUnstated comes from members of release 0.2.0. They report that a session owns no
	// ephemeral znodes even when they merely do not know.
	CertaintyUnstated Certainty = 0
	CertaintyKnown    Certainty = 1
	// CertaintyUnknown means that the member cannot determine what the session owns.
	CertaintyUnknown Certainty = 2
)

// Topology carries the member addresses and the cluster ID. The member sends it whenever they
// change, because the addresses in the Welcome may all be obsolete by the time the agent fails
// over.
type Topology struct {
	_msgpack struct{} `msgpack:",as_array"`
	Members  []string
	Cluster  string
	// Cut is set if the member has no quorum. Older members omit it.
	Cut bool
	// Quarantined names the members that are known to be quarantined. Release 0.3.0 omits it.
	Quarantined []string
}
