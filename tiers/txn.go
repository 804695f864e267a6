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

	// The remaining kinds change nothing, and require [Contract.ExtendedOps].

	// OpGet returns the znode's data and Stat as the earlier operations have left them. A missing
	// znode is not an error; see [Result.Path]. The transaction fails with ErrTooLarge if its reads
	// exceed [MaxReadBytes].
	OpGet
	OpCheckMissing // fails with ErrNodeExists if the znode exists; needs no permission
	OpCheckMzxid   // like OpCheck, but requires that Stat.Mzxid equals Op.AsOf
	OpCheckCzxid   // like OpCheck, but requires that Stat.Czxid equals Op.AsOf
)

// IsExtended reports whether operations of this kind require [Contract.ExtendedOps].
func (k OpKind) IsExtended() bool { return k >= OpGet && k <= OpCheckCzxid }

// IsReadOnly reports whether operations of this kind change nothing.
func (k OpKind) IsReadOnly() bool { return k == OpCheck || k.IsExtended() }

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
	case OpGet:
		return "get"
	case OpCheckMissing:
		return "checkMissing"
	case OpCheckMzxid:
		return "checkMzxid"
	case OpCheckCzxid:
		return "checkCzxid"
	}
	return "unknown op"
}

// AnyVersion is the Op.Version that matches every version, which makes a write unconditional.
const AnyVersion int32 = -1

// Op is one operation in a [Txn]. Kind determines which of the other fields are used.
type Op struct {
	Kind OpKind
	Path string
	// Data is the value for create and setData; nil is ZooKeeper's null, which differs from empty.
	// For openSession, the session table uses it to identify the client's connection.
	Data []byte
	Mode CreateMode // for create, and for setData with a TTL
	// TTL requires a TTL mode, and is in whole milliseconds from 1ms to MaxTTL. A setData with a
	// TTL mode replaces the TTL of a TTL znode. It adds none to any other znode.
	TTL time.Duration
	ACL []ACL // for create and setACL
	// Version is the expected data version for delete, setData and check, and the expected ACL
	// version for setACL. Zero is a real version; use [AnyVersion] to skip the check.
	Version int32
	Timeout time.Duration // for openSession: the session timeout
	// AsOf protects openSession against delayed requests. It is the zxid of the tree at the time
	// when the client connected to the submitting member. If the session was opened elsewhere or
	// moved after that zxid, the operation fails with ErrSessionMoved. Zero moves the session
	// unconditionally. Only the replicated tree checks AsOf.
	//
	// For checkMzxid and checkCzxid, AsOf is the expected zxid.
	AsOf Zxid
	// Expired marks a closeSession operation for a session that timed out, as opposed to one that
	// its client closed. It is set for tiers outside the Raft-replicated tree, so that they can
	// report the session's ephemeral znodes as expired; see [WantLosses].
	Expired bool
	// Inherit, for a create whose ACL is [OpenACL], derives the znode's ACL from its parent's when
	// the operation is applied. It is ignored below [OwnPath], and by tiers without ACLs.
	Inherit Inheritance
	// AutoCreate lets a create, or a setData with [AnyVersion], create the znodes that it lacks.
	AutoCreate AutoCreate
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
	// creates. It is ignored on other routes.
	Note string
	// Checked is the zxid at which the validation rules for the transaction's data were read. The
	// member that receives the transaction sets it, so that a later change of a rule is detected.
	Checked Zxid
	// Waits declares that the caller handles throttling itself. A rate limit then rejects the
	// transaction promptly with a *[LimitedError], and the caller waits and resubmits it. [Do]
	// sets this field.
	//
	// If Waits is false, a rate-limited transaction is queued on the member, along with later
	// transactions of its session, and is rejected only if the queue is full. Rate limits never
	// delay a session's transaction that creates no znode, unless SessionGuard is set, because
	// other clients may be waiting for the znodes that it deletes or renews.
	//
	// An overloaded cluster queues transactions regardless of Waits. It rejects one without a
	// session after one second if Waits is set, and otherwise after [MaxThrottleDelay]. A
	// transaction in a session stays queued until its turn comes or its context is done.
	Waits bool
	// Waited declares that the transaction has already been throttled, and exempts it from rate
	// limits, though not from queuing in an overloaded cluster. It also releases the session's
	// earlier transactions from the rate limit queue. [Do] sets it after retrying for
	// [MaxThrottleDelay], and so do servers that enforce rate limits on their own clients.
	Waited bool
	// SessionGuard declares that the transaction has a Session only so that it fails once the session
	// has ended. It releases and renews no lock, so rate limits may delay it. On an eventual route, an
	// agent sends it without its session while the member lacks the quorum to attach that session.
	SessionGuard bool
	// Splittable declares that the transaction only saves requests: if it fails with
	// ErrBadArguments, the caller sends its operations separately. A member returns that error if a
	// rate limit applies to any of them, so that the limit counts each operation.
	Splittable bool
	// Exclusive declares that the caller relies on the result of the transaction's only operation,
	// a create, as an election does. On an eventual route, the result then waits for at most a
	// second, until the member has exchanged records with the other live members. While they reach
	// each other, only one of several concurrent creates of a path succeeds, and a later listing
	// shows every earlier sequential name. Other routes and other transactions ignore it.
	Exclusive bool
	// Pipeline, if set, must be the Lease.Pipeline of Session. Once a write in the replicated tree
	// has been dropped, all later ones then fail with ErrUnavailable until the session is attached
	// again, and all writes fail once another holder has attached it. ZooKeeper connections set it.
	//
	// If it is nil, a dropped write fails only the writes that are submitted before all of the
	// session's earlier writes have completed. The session can then write again.
	//
	// ErrNoSpace and a *[LimitedError] are rejections, and do not affect later writes.
	Pipeline *Pipeline
}

// SingleOp returns the transaction's only operation, not counting the zxid checks that precede it
// on the same znode or, as in a recursive delete, on an ancestor of a deleted znode. It returns nil
// if there is none or more than one. Rate limits and traffic reports treat such a transaction as
// that operation, rather than as a multi.
func (t *Txn) SingleOp() *Op {
	if len(t.Ops) == 0 {
		return nil
	}
	last := &t.Ops[len(t.Ops)-1]
	for i := range len(t.Ops) - 1 {
		op := &t.Ops[i]
		related := op.Path == last.Path || last.Kind == OpDelete && AtOrBelow(last.Path, op.Path)
		if op.Kind != OpCheckMzxid && op.Kind != OpCheckCzxid || !related {
			return nil
		}
	}
	return last
}

// Result is the result of one operation in a transaction.
type Result struct {
	// Path is the path of the new znode for create, including any sequence number, and for a
	// setData that has created its znode. For get, it is empty if the znode does not exist.
	Path string
	Stat Stat // for create, setData, setACL and get: the znode's metadata after the operation
	// Data points to the znode's data, for a get that found the znode. The bytes are shared and
	// must not be modified. A pointer keeps Result comparable.
	Data *[]byte
	// Queue is set for an [EphemeralSequential] create with [Implicit] that adds a contender to a
	// lock. It points to the children that [Query.Contender] selects for the new znode, just after
	// the transaction. If it is nil, as it may be in any tier, the caller must read them.
	Queue *[]string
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
	Seq     Seq     // the state that the transaction produced, or in which it failed
	// Decided, if not 0, is the state that later reads must include, because the result of a
	// [Txn.Exclusive] create depends on it. Seq still orders the result among events and other
	// results.
	Decided Seq
}
