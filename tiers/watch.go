package tiers

// EventType says what happened to a znode. The values are ZooKeeper's.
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

// Event is one change of one znode.
type Event struct {
	Type EventType
	Path string
	Zxid Zxid
	ACL  []ACL // of the znode, before a deletion: only clients that may read it are told
	// Data is what NodeCreated and NodeDataChanged have left in the znode; nil for other events. It
	// is shared: nobody may change it.
	Data []byte
}

// Scope says what a watch covers.
type Scope uint8

const (
	ScopeData       Scope = iota + 1 // one event: the znode is created, deleted or its data set
	ScopeChildren                    // one event: the znode's child list changes or it is deleted
	ScopePersistent                  // data and children of the znode, until removed
	// ScopeRecursive covers the znode and all below it until removed, without NodeChildrenChanged.
	ScopeRecursive
	ScopeAny // for Unwatch: every scope
)

// Watcher receives events.
//
// Notify is called in commit order, one call at a time per tier, by the goroutine that applies
// changes. It must not block, and must not call a Tier, except for its Contract. If a change
// matches several watches of a Watcher, it is notified once.
type Watcher interface{ Notify(Event) }

// IdentifiedWatcher is implemented by watchers that say for whom they watch. A tier at the far end
// of a connection asks: the other side only tells it what these may read.
type IdentifiedWatcher interface {
	Watcher
	Identities() []Identity
}

// SessionWatcher is a Watcher that requires ZooKeeper's ordering through agents and relays: its
// events arrive in commit order, each before any response that shows the same or a later commit of
// the tree. An agent arms its watches at a member instead of in its cache.
type SessionWatcher interface {
	Watcher
	// Session returns the Query.Session of the watcher's reads, which may be zero. After an event,
	// these reads show the change.
	Session() SessionID
	// WatchesLost reports that events may have been missed and that the watches were removed. The
	// watcher must arm them again and then reread the znodes. The rules for Notify apply.
	WatchesLost(cause error)
}
