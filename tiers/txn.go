package tiers

import "time"

// OpKind is the type of an [Op].
type OpKind uint8

const (
	OpCreate OpKind = iota + 1
	OpDelete
	OpSetData
	OpSetACL
	OpCheck // checks the znode's version and changes nothing
	// OpOpenSession registers Txn.Session in this tier, with the timeout Op.Timeout, and attaches
	// it to the submitting member. If the session is already open, it moves to that member, subject
	// to Op.AsOf.
	OpOpenSession
	OpCloseSession // closes Txn.Session and deletes its ephemeral znodes
)

func (k OpKind) String() string {
	switch k {
	case OpCreate:
		return "create"
	case OpDelete:
		return "delete"
	case OpSetData:
		return "setData"
	case OpSetACL:
		return "setACL"
	case OpCheck:
		return "check"
	case OpOpenSession:
		return "openSession"
	case OpCloseSession:
		return "closeSession"
	}
	return "unknown op"
}

// AnyVersion is the Op.Version that matches every version, which makes a write unconditional.
const AnyVersion int32 = -1

// Op is one operation in a [Txn]. Kind determines which of the other fields are used.
type Op struct {
	Kind OpKind
	Path string
	Data []byte        // for create and setData; nil is ZooKeeper's null, which differs from empty
	Mode CreateMode    // for create
	TTL  time.Duration // for create with a TTL mode: whole milliseconds, from 1ms to MaxTTL
	ACL  []ACL         // for create and setACL
	// Version is the expected data version for delete, setData and check, and the expected ACL
	// version for setACL. Zero is a real version; use [AnyVersion] to skip the check.
	Version int32
	Timeout time.Duration // for openSession: the session timeout
	// AsOf protects openSession against delayed requests. It is the zxid of the tree at the time
	// when the client connected to the submitting member. If the session was opened elsewhere or
	// moved after that zxid, the operation fails with ErrSessionMoved. Zero moves the session
	// unconditionally. Only the replicated tree checks AsOf, from feature level 1.
	AsOf Zxid
	// Expired marks a closeSession operation for a session that timed out, as opposed to one that
	// its client closed. It is set for tiers outside the Raft-replicated tree, so that they can
	// report the session's ephemeral znodes as expired; see [WantLosses].
	Expired bool
}

// RequestID identifies a transaction within its session, so that the caller can look up its outcome
// later. The caller chooses IDs that increase within the session; 0 means no ID. Values from 1<<63
// are reserved for IDs that Strata assigns. Agents make values below 1<<31 unique even if the
// caller reuses them; larger values must never be reused.
type RequestID uint64

// Txn is a transaction: a list of operations that are applied atomically. The tier retains it, so
// the caller must not modify it after Submit.
type Txn struct {
	Session SessionID  // the submitting session; if 0, ephemeral znodes cannot be created
	Request RequestID  // optional ID for looking up the outcome later
	Caller  []Identity // identities checked against ACLs; {"super", ""} passes every check
	Ops     []Op
	// Note is an optional comment from the writer, like a commit message, of at most [MaxNote]
	// bytes. On routes that retain history, it is stored with each [Revision] that the transaction
	// creates. It is ignored on other routes and at feature level 0.
	Note string
	// Checked is the zxid at which the validation rules for the transaction's data were read. The
	// member that receives the transaction sets it, so that a later change of a rule is detected.
	// See [RulesPath].
	Checked Zxid
	// Waits declares that the caller handles throttling itself. A rate limit then rejects the
	// transaction promptly with a *[LimitedError], and the caller waits and resubmits it. [Do]
	// sets this field.
	//
	// If Waits is false, a rate-limited transaction is queued on the member, along with later
	// transactions of its session, and is rejected only if the queue is full. Rate limits never
	// delay a session's transaction that creates no znode, because other clients may be waiting for
	// the znodes that it deletes or renews.
	//
	// An overloaded cluster queues transactions regardless of Waits. It rejects one without a
	// session after one second if Waits is set, and otherwise after [MostHeld]. A transaction in a
	// session stays queued until its turn comes or its context is done.
	Waits bool
	// Waited declares that the transaction has already been throttled, and exempts it from rate
	// limits, though not from queuing in an overloaded cluster. It also releases the session's
	// earlier transactions from the rate limit queue. [Do] sets it after retrying for [MostHeld],
	// and so do servers that enforce rate limits on their own clients.
	Waited bool
}

// Result is the result of one operation in a transaction.
type Result struct {
	Path string // for create: the path of the new znode, including any sequence number
	Stat Stat   // for create, setData and setACL: the znode's metadata after the operation
	// Err is set for every operation of a failed transaction. The operation that failed has its own
	// error, earlier operations have [ErrRolledBack], and later ones have [ErrNotTried].
	Err error
}

// FailedResults returns the results for a transaction of n operations in which the operation at
// index i failed with err.
func FailedResults(n, i int, err error) []Result {
	rs := make([]Result, n)
	for j := range rs {
		switch {
		case j < i:
			rs[j].Err = ErrRolledBack
		case j == i:
			rs[j].Err = err
		default:
			rs[j].Err = ErrNotTried
		}
	}
	return rs
}

// Receipt is the result of a transaction or of [Tier.Follow].
type Receipt struct {
	Zxid    Zxid // the transaction's zxid; for a failure or a read, the last applied zxid
	Results []Result
	Write   WriteID // the transaction's ID; zero in tiers that assign none
	View    View    // the result of the read, for Follow
}

// Want selects the information that a [Query] returns.
type Want uint8

const (
	WantStat     Want = iota // reads the Stat only, like ZooKeeper's exists
	WantData                 // reads the data and the Stat
	WantChildren             // reads the child names and the Stat
	// reads the ACL and the Stat; digest IDs are redacted for callers without PermAdmin
	WantACL
	WantNothing // reads nothing; used to wait for freshness, like ZooKeeper's sync
	// WantDescendants returns the number of znodes below Query.Path, at any depth, in View.Count.
	WantDescendants
	// WantEphemerals returns the full paths of the ephemeral znodes of Query.Session in
	// View.Children. Query.Path filters them as a plain string prefix, which need not end at a
	// component boundary; an empty prefix matches all. No permission is required.
	WantEphemerals
	// WantHistory returns the retained versions of the znode's data in View.History, newest first,
	// even if the znode has been deleted. Versions that Query.Caller may not read are omitted.
	// View.Stat is set if the znode exists. The read fails with [ErrNoHistory] if the route retains
	// no history, and with [ErrContract] if the tier does not support history.
	WantHistory
	// WantRevision reads the version numbered Query.Revision. View.Data is its data, View.ACL is
	// the ACL at that time (redacted as for WantACL), and View.History contains only that version.
	// The read fails like WantHistory, or with [ErrNoRevision].
	WantRevision
	// WantLosses returns, in View.Losses, the ephemeral children of the znode that recently
	// disappeared because their session expired, rather than at a client's request. The znode need
	// not exist. Deleting it clears the list. Each member keeps its own list in bounded memory. A
	// tier that keeps none leaves View.Losses nil, or returns an error.
	WantLosses
)

// Query is a read request.
type Query struct {
	Path    string
	Want    Want
	Session SessionID // the reader's session; required for WantEphemerals
	Caller  []Identity
	// Watch, if not nil, is set atomically with the read. It is set if the read succeeds, and also
	// if a WantStat read finds that the znode does not exist.
	Watch *WatchSpec
	Fresh bool // return state as recent as a strong read's, even on a route that reads locally
	// Local permits stale reads from a member in read-only mode, which a member enters after it has
	// had no quorum for a while. The member then returns its locally applied state, a prefix of the
	// commit order, and reports its age in View.Staleness. This also applies to reads that are
	// already waiting for a quorum when the mode begins. Reads that local state cannot satisfy,
	// because of Fresh or AtLeast, fail immediately with ErrUnavailable.
	//
	// Local has no effect while there is a quorum, or on routes that need none. All reads of a
	// session must use the same value.
	Local bool
	// AtLeast delays the read until this zxid has been applied locally, or until the context is
	// done.
	AtLeast Zxid
	// Prefix allows the read to return stale state, provided that it includes all commits up to
	// AtLeast. On a linearizable route, this saves the round trip to the leader. It is for callers
	// that know which commit they need to observe. A tier may ignore it.
	Prefix bool
	// Revision is the [Revision.Number] of the version to read with WantRevision.
	Revision int64
	// Waits declares that the caller retries after a *[LimitedError]; see [Txn.Waits]. An agent's
	// connection to its member sets it.
	Waits bool
}

// WatchSpec describes a watch that is set atomically with a read.
type WatchSpec struct {
	Watcher Watcher
	// Scope must be ScopeData for WantStat and WantData, and ScopeChildren for WantChildren. With
	// WantNothing, which succeeds for any path, it must be ScopePersistent or ScopeRecursive. The
	// read then acts as an AddWatch that is ordered like a read, and covers only the tree that
	// serves the path.
	Scope Scope
	// Rearm restores a watch that a ZooKeeper client had before it reconnected. Since is the last
	// zxid that the client saw. The watch is set only if it would not have fired after Since, and
	// View.Armed reports whether it was set. A tier that cannot determine this does not set the
	// watch. ExpectMissing means that the client last saw the znode as nonexistent; Since is then
	// ignored.
	Rearm         bool
	Since         Zxid
	ExpectMissing bool
}

// View is the result of a [Query]. Query.Want determines which fields are set.
type View struct {
	Zxid      Zxid          // the last zxid of the replicated tree that the member has applied
	Staleness time.Duration // upper bound on the age of the returned state; 0 if linearizable
	Data      []byte        // the znode's data; shared, so it must not be modified
	// Children holds the sorted child names, or full paths for WantEphemerals. It is shared and
	// must not be modified.
	Children []string
	Count    int32 // the number of descendants, for WantDescendants
	ACL      []ACL
	Stat     Stat
	Armed    bool       // the watch in Query.Watch was set
	History  []Revision // for WantHistory and WantRevision
	Losses   []Loss     // for WantLosses: oldest first, and non-nil if supported
}
