package tiers

// EventType is the kind of change that an [Event] reports. The numeric values match ZooKeeper's.
type EventType int32

const (
	NodeCreated EventType = iota + 1
	NodeDeleted
	NodeDataChanged
	NodeChildrenChanged
)

func (t EventType) String() string {
	switch t {
	case NodeCreated:
		return "NodeCreated"
	case NodeDeleted:
		return "NodeDeleted"
	case NodeDataChanged:
		return "NodeDataChanged"
	case NodeChildrenChanged:
		return "NodeChildrenChanged"
	}
	return "unknown event"
}

// Event reports a change to one znode.
type Event struct {
	Type EventType
	Path string
	Zxid Zxid
	ACL  []ACL // the znode's ACL (its last, if deleted); only clients that may read it are notified
	// Data is the znode's new data for NodeCreated and NodeDataChanged, and nil for other events.
	// It is shared and must not be modified.
	Data []byte
	Seq  Seq // the first state that includes the change
	// Until is not zero if the change has no exact date, because an agent missed it during a
	// failover. It then happened between Zxid and Until, inclusive.
	Until Zxid
	// Head is set for the deletion of a lock's contender. It is the Stat.Czxid of the first
	// contender that remains after the whole commit, or 0 if that is unknown or the recipient may
	// lack the permission to list the contenders. See [Query.Contender].
	Head Zxid
}

// Seq numbers the successive states of a tree without [Contract.ReplicatedZxids], as one member or
// agent serves it. It orders that tree's events relative to its results, as the zxid does in the
// replicated tree: a result shows the change of an event if and only if its Seq is at least the
// event's. Values from different nodes or trees are not comparable. Zero means unknown.
type Seq uint64

// Scope selects the changes that a watch reports, and whether it fires once or repeatedly.
type Scope uint8

const (
	// fires once, when the znode is created or deleted or its data is set
	ScopeData Scope = iota + 1
	// fires once, when the znode's children change or it is deleted
	ScopeChildren
	// reports changes to the znode's data and children until removed
	ScopePersistent
	// ScopeRecursive reports changes to the znode and all its descendants until the watch is
	// removed. It does not report NodeChildrenChanged.
	ScopeRecursive
	ScopeAny // matches every scope; valid only for Unwatch
)

// Watcher receives watch events.
//
// Each tier calls Notify in commit order, one call at a time, from the goroutine that applies
// changes. Notify must not block and must not call any Tier method except Contract. A change that
// matches several watches of the same Watcher is delivered once.
type Watcher interface{ Notify(Event) }

// IdentifiedWatcher is a Watcher that carries the identities of the client that it watches for. A
// remote tier sends them to the member, which then delivers only events for znodes that those
// identities may read.
type IdentifiedWatcher interface {
	Watcher
	Identities() []Identity
}

// SessionWatcher is a Watcher that needs ZooKeeper's ordering guarantee even through agents and
// relays: events arrive in commit order, and before any response that reflects the same or a later
// commit. To provide that, an agent sets such a watcher's watches on a member instead of in its own
// cache.
type SessionWatcher interface {
	Watcher
	// Session returns the session in which the watcher's client reads (its Query.Session), which
	// may be zero. Once an event has been delivered, reads in that session reflect the change. If
	// the session is zero, that applies to the reads of the agent's Go callers.
	Session() SessionID
	// WatchesLost reports that events may have been missed and that the watches were removed. The
	// watcher must arm them again and then reread the znodes. A read that is in flight may still set
	// its watch. The rules for Notify apply.
	WatchesLost(cause error)
}
