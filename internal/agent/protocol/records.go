package protocol

// Records are encoded as msgpack arrays, so field order is part of the wire format. Add fields only
// at the end of a record; see internal/wire and codec.go.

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

// WatchSpec asks the member to set a watch. The agent chooses the watch's number, which identifies
// it in events.
type WatchSpec struct {
	_msgpack      struct{} `msgpack:",as_array"`
	Number        uint64   // 0 if the request arms no watch
	Scope         uint8
	Rearm         bool
	Since         int64
	ExpectMissing bool
	// Replaces is unused. It only keeps the position of the next field.
	Replaces uint64
	// Loose is set if the watchers are not SessionWatchers, and therefore accept the events of a
	// snapshot. Every agent has such recursive watches of its own.
	Loose bool
}

// WriteID is the wire form of tiers.WriteID.
type WriteID struct {
	_msgpack            struct{} `msgpack:",as_array"`
	Member, Incarnation uint32
	Number              uint64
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
	Seq      uint64
	Head     int64
}

// Hello is the first request on a connection.
type Hello struct {
	_msgpack struct{} `msgpack:",as_array"`
	Release  string
	Pieces   bool   // this is an agent's secondary connection, for chunks of large values
	Paced    bool   // unused; it only keeps the position of the next field
	Local    string // the agent's own address, which a relay hides
	Priority bool   // the agent has a running lease
	// DelaysReceipts is set if the agent confirms responses only as fast as it processes them,
	// provided that Welcome.Pauses is set. Every supported release sets it, so the server refuses
	// an agent that does not.
	DelaysReceipts bool
}

// Welcome is the response to a Hello.
//
// WriteIDs, ExtendedOps and Paced are always set. Agents of releases 0.10.0 and 0.11.0 send the
// same Hello as those of 0.12.0, so the server cannot refuse them, and without these fields they
// would silently switch to a protocol that it does not implement.
type Welcome struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Member   string
	Members  []string // addresses at which members serve agents
	Paths    []Contract
	Alone    bool   // the member has no quorum
	Now      int64  // the member's clock: milliseconds since the Unix epoch
	Zxid     int64  // the last applied zxid if Alone is set
	Cluster  string // cluster ID; empty if the member does not know it yet
	Relayed  bool   // the connection passes through a relay
	MaxTxn   int    // limit for a transaction's data in bytes; 0 if unknown
	Cut      bool   // like Alone, but set only by members that send Topology.Cut
	Leads    bool   // the member is the leader
	From     string // the agent's address as seen by the member
	WriteIDs bool
	Replaced string // sent by a relay: the cluster that it used before it adopted Cluster

	Quarantined []string // as in Topology
	Parts       bool     // the member accepts tiers.WantParts
	ExtendedOps bool

	// WantsPasswords is set if the member accepts a digest identity only after its [Login].
	WantsPasswords bool
	// Instance is a random number that identifies the server until it restarts. Values of Seq are
	// comparable only within one instance.
	Instance uint64
	// SyncedThrough is the Mzxid after which the member has missed the writes to eventual routes.
	// It is 0 if the member has a quorum.
	SyncedThrough int64
	Paced         bool
	// NoSessionIDs is as in Topology.
	NoSessionIDs bool
	// Pauses is set if the server pauses this connection's requests while its link is full, instead
	// of closing it. Only a relay's own server does not.
	Pauses bool
	// Renews is always set, because release 0.12.0 refuses a server without it.
	Renews bool
	// Splits is set if the server honors tiers.Txn.Splittable and tiers.Query.Splittable. Every
	// supported release sets it, so the client refuses a server that does not.
	Splits bool
	// RenewsLeases is set if the server accepts KindRenewLease. Release 0.12.0 does not.
	RenewsLeases bool
	// Scans is set if the server knows tiers.WantScan. Release 0.12.0 does not.
	Scans bool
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

// Topology carries the member addresses and the cluster ID. The member sends it whenever they
// change, because the addresses in the Welcome may all be obsolete by the time the agent fails
// over.
type Topology struct {
	_msgpack struct{} `msgpack:",as_array"`
	Members  []string
	Cluster  string
	// Cut is set if the member has no quorum.
	Cut bool
	// Quarantined names the members that are known to be quarantined.
	Quarantined []string
	// NoSessionIDs is set if the member refuses new sessions; see sessioninfo.ErrNoIDs.
	NoSessionIDs bool
}
