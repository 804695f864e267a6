package tiers

import "time"

// OpKind says what an [Op] does.
type OpKind uint8

const (
	OpCreate OpKind = iota + 1
	OpDelete
	OpSetData
	OpSetACL
	OpCheck // checks the znode's version and changes nothing
	// OpOpenSession makes Txn.Session known here, with Op.Timeout, hosted by the submitting member.
	// A live session moves there, unless Op.AsOf speaks against it.
	OpOpenSession
	OpCloseSession // ends Txn.Session and deletes its ephemerals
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

// AnyVersion as Op.Version matches every version.
const AnyVersion int32 = -1

// Op is one step of a [Txn]. Kind decides which fields are used.
type Op struct {
	Kind OpKind
	Path string
	Data []byte        // create, setData; nil is ZooKeeper's null, distinct from empty
	Mode CreateMode    // create
	TTL  time.Duration // create with a TTL mode: whole milliseconds, 1ms to MaxTTL
	ACL  []ACL         // create, setACL
	// Version is the expected version: that of the data for delete, setData and check, that of the
	// ACL for setACL.
	Version int32
	Timeout time.Duration // openSession: the session's timeout
	// AsOf is for openSession: the state of the tree when the session's client came to the
	// submitting member. If the session was opened elsewhere, or moved, after that commit, the op
	// fails with ErrSessionMoved: it comes late. 0: the session moves in any case. Only the
	// replicated tree looks at it, in clusters above level 0.
	AsOf Zxid
	// Expired is for closeSession: the session timed out, as opposed to being closed by its client.
	// The session table sets it for trees other than the replicated one. See [WantLosses].
	Expired bool
}

// RequestID identifies a txn within its session, so that the caller can ask for its outcome later.
// The caller chooses it. It grows within a session; 0 means none. Values from 1<<63 are reserved
// for IDs that Strata assigns. Agents make values below 1<<31 unique even if the caller reuses
// them; larger values must never be reused.
type RequestID uint64

// Txn is a list of ops that apply together or not at all. The tier keeps it: the caller must not
// change it after Submit.
type Txn struct {
	Session SessionID  // the session that it belongs to; 0: none, and no ephemerals
	Request RequestID  // see [RequestID]
	Caller  []Identity // checked against ACLs; {"super", ""} passes every check
	Ops     []Op
	// Note is a message of the writer, of at most MaxNote bytes. It is kept with the versions that
	// the txn makes, where there is a history: see [Revision]. Elsewhere, and in clusters at level
	// 0, it is ignored.
	Note string
	// Checked is set by the member that takes the txn: it has checked the values by the rules as
	// they were at that zxid. See [RulesPath].
	Checked Zxid
	// Waits lets limits for clients, and a cluster with too much to write, refuse the txn soon with
	// a *[LimitedError]: the caller then waits, and sends it again. [Do] sets it. Without it, the
	// txn waits at the member, and so do later ones of its session; it is refused only if there are
	// too many. In sessions, limits hold back nothing that creates no znode: others may wait for
	// what it deletes or renews.
	Waits bool
	// Waited txns are not held back, and those before them in their session no longer: [Do] has
	// waited, or a server that has limits of its own for whom it serves.
	Waited bool
}

// Result is the outcome of one op.
type Result struct {
	Path string // create: the full name, with its sequence number
	Stat Stat   // create, setData, setACL: the znode after this op
	// Err is set in a failed txn: to the op's error, to [ErrRolledBack] before the op that failed,
	// and to [ErrNotTried] after it.
	Err error
}

// FailedResults returns the results of a txn of n ops of which the one at index i failed with err.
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

// Receipt is the answer to a txn or to a [Tier.Follow].
type Receipt struct {
	Zxid    Zxid // the txn's; of a failed txn or a read, what was applied when it was decided
	Results []Result
	Write   WriteID // zero where the tier needs none
	View    View    // of a Follow
}

// Want says what a [Query] asks for.
type Want uint8

const (
	WantStat     Want = iota // ZooKeeper's exists
	WantData                 // and the Stat
	WantChildren             // and the Stat
	WantACL                  // and the Stat; digest ids are redacted for callers without PermAdmin
	WantNothing              // only freshness: ZooKeeper's sync
	// WantDescendants counts the znodes below Query.Path, at any depth: View.Count.
	WantDescendants
	// WantEphemerals lists the ephemerals of Query.Session: View.Children has their full paths.
	// Query.Path is a plain string prefix of those paths, which need not end at a component; empty
	// for all. No permission is needed.
	WantEphemerals
	// WantHistory lists the versions of the znode's data that are kept, also of a znode that is
	// deleted: View.History, the newest first, with those that Query.Caller may read. View.Stat is
	// that of the znode, if it exists. Errors: [ErrNoHistory]; [ErrContract] where the tier has no
	// histories.
	WantHistory
	// WantRevision reads one version: that with the number Query.Revision. View.Data has the data,
	// View.ACL the list that it had, as of a WantACL, and View.History this version alone. Errors:
	// those of WantHistory, and [ErrNoRevision].
	WantRevision
	// WantLosses lists the ephemeral children of the znode that were recently lost to session
	// expiry, as opposed to deleted or closed by a client: View.Losses. The znode need not exist.
	// Deleting it clears the list. Each member keeps its own list in bounded memory. A tier that
	// keeps none leaves View.Losses nil, or returns an error.
	WantLosses
)

// Query is a read.
type Query struct {
	Path    string
	Want    Want
	Session SessionID // the reader's; WantEphemerals needs it
	Caller  []Identity
	// Watch is armed atomically with the read if the read succeeds, or is a WantStat that finds no
	// znode.
	Watch *WatchSpec
	Fresh bool // as new as a strong read, even on a route that answers from local memory
	// Local lets a member in read-only mode (without a majority for a while) answer from what it
	// has applied: a prefix of the commit order whose age is View.Staleness. That includes reads
	// that wait for the majority when the mode begins. Reads that can't be answered so, because of
	// Fresh or AtLeast, then fail at once with ErrUnavailable. Local changes nothing with a
	// majority, or where none is needed. All reads of a session set it alike.
	Local bool
	// AtLeast delays the answer until this zxid is applied here, at most until the context's
	// deadline.
	AtLeast Zxid
	// Prefix accepts any prefix of the commit order that includes AtLeast, even where reads are
	// linearizable. A Read then need not ask the leader. It is for callers that know which commit
	// they need. A tier may ignore it.
	Prefix bool
	// Revision is a [Revision.Number], for WantRevision.
	Revision int64
	// Waits is as in [Txn]. A program's connection to a member sets it.
	Waits bool
}

// WatchSpec describes the watch that a read arms.
type WatchSpec struct {
	Watcher Watcher
	// Scope is ScopeData (for WantStat and WantData) or ScopeChildren (for WantChildren). With
	// WantNothing, which finds any path, it is ScopePersistent or ScopeRecursive: then it is an
	// AddWatch at the read's place, in the tree of the path alone.
	Scope Scope
	// Rearm makes the watch conditional. It is for clients of ZooKeeper that had the watch before
	// they reconnected, and last saw Since: the watch is armed only if it would not have fired
	// after Since, and View.Armed reports that. A tier that can't know does not arm it. With
	// ExpectMissing, the client knew the znode as missing, and Since is ignored.
	Rearm         bool
	Since         Zxid
	ExpectMissing bool
}

// View is the answer to a [Query].
type View struct {
	Zxid      Zxid          // what this member has applied of the replicated tree
	Staleness time.Duration // at most how old this state is; 0 for a linearizable read
	Data      []byte        // shared: the caller must not change it
	// Children has sorted names; for WantEphemerals, paths. The caller must not change it.
	Children []string
	Count    int32 // WantDescendants
	ACL      []ACL
	Stat     Stat
	Armed    bool       // the watch was armed
	History  []Revision // WantHistory and WantRevision
	Losses   []Loss     // WantLosses: oldest first, and not nil
}
