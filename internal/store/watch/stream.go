package watch

import "github.com/strata-coord/strata/tiers"

// Stream is the ordered stream of events and responses from a member to an agent, as the agent's
// cache uses it. Its methods may be called concurrently and do not block.
type Stream interface {
	// Observe registers f, which is called before each event is delivered to a watcher. If f
	// receives resync=true, events were missed, and anything at or below the event's path may have
	// changed.
	Observe(f func(w tiers.Watcher, ev tiers.Event, resync bool))
	// Ordered reports whether w must receive each watch event before a read can return the change.
	// While any such watcher exists, the cache receives a change only after its events were
	// delivered.
	Ordered(w tiers.Watcher) bool
	// Join registers the one-shot watch of q without a request to the member, by sharing an
	// identical watch that has not fired yet. s is the Stat that the read returned. Join reports
	// whether there was such a watch.
	Join(q tiers.Query, s tiers.Stat) bool
	// Resume adds a watch that started from cached state. As soon as a member is reachable, the
	// watch is armed there and the watcher is notified if it has missed a change.
	Resume(r Resumption)
	// Covers reports whether a member serves the replicated tree, and every watch has reported the
	// changes that it missed up to and including z.
	Covers(z tiers.Zxid) bool
	// Served records that the cache has served the state z of the replicated tree.
	Served(z tiers.Zxid)
	// Correct fires the watches that match ev. It is for changes of which members send no event,
	// because they only repair cached data that came from a diverged replica.
	Correct(ev tiers.Event)
	// Invalidator returns a function to call if the cached subtree at root, which was read at the
	// given zxid, proves outdated. That function tells the persistent watchers that exist now to
	// read again. It neither blocks nor calls watchers itself.
	Invalidator(root string, since tiers.Zxid) func()
	// Connectivity returns the current state of the connection to the cluster.
	Connectivity() Connectivity
	// ReplicaUnavailable reports whether the connected member has no quorum, and has rejected a
	// read because it has restarted or fallen behind. It stays that way for the whole outage, so
	// the agent is Offline for the replicated tree until the member reports a quorum or a new
	// commit.
	ReplicaUnavailable() bool
	// HasLease reports whether the lease of a session is running, so that it may hold a lock.
	HasLease(id tiers.SessionID) bool
	// HasMember reports whether a connection to a member is open, even if it takes no requests yet.
	HasMember() bool
	// HasRelay reports whether a relay supplies the change feeds.
	HasRelay() bool
	// AvoidStale registers newest, which returns the highest Mzxid of the eventual znodes that the
	// cache has from sources other than the given member instance. The agent does not connect to a
	// member without a quorum that has missed that write.
	AvoidStale(newest func(instance uint64) tiers.Zxid)
	// FailSession fails the outstanding requests of a session, as the failover timeout would. It
	// does nothing unless the agent is offline.
	FailSession(id tiers.SessionID)
	// Cancel abandons the pending read p. If there is no connection, p fails with
	// tiers.ErrUnavailable.
	Cancel(p *tiers.Pending)
	// Paths returns the paths watched by watchers that must receive each event before a read can
	// return the change; see Ordered.
	Paths() []string
	// EachData is like [Hub.EachData].
	EachData(f func(w tiers.Watcher, path string))
}

// Connectivity is the state of an agent's connection, which determines the reads that its cache may
// serve. See docs/internals/agents.md.
type Connectivity string

const (
	// Online means that a member is connected, or was a moment ago. Cache misses wait for it.
	Online Connectivity = "online"
	// FailingOver means that the agent is searching for a member or recovering on one. The cache
	// serves every session whose position it has reached, and defers new watches.
	FailingOver Connectivity = "failing over"
	// Offline means that the search has found no member with a quorum. The cache serves all
	// readers except lock holders, even if it lacks a change that they have seen. Otherwise one lost
	// batch would make it unreadable for the whole outage.
	Offline Connectivity = "offline"
)

// Resumption describes a watch and the state that its watcher has seen.
type Resumption struct {
	Watcher tiers.Watcher
	Path    string
	Scope   tiers.Scope
	Caller  []tiers.Identity
	Since   tiers.Zxid // the watcher has seen all changes up to this zxid
	State   State      // the znode at Since
}

// OneShot reports whether a watch of scope s is removed by its first event.
func OneShot(s tiers.Scope) bool { return s == tiers.ScopeData || s == tiers.ScopeChildren }

// Matches reports whether ev fires a watch of scope s on path.
func Matches(path string, s tiers.Scope, ev *tiers.Event) bool {
	_, matching := matched(ev.Type)
	return matching&scopesOf(s) != 0 &&
		(ev.Path == path || s == tiers.ScopeRecursive && tiers.AtOrBelow(ev.Path, path))
}
