package watch

import "github.com/strata-coord/strata/tiers"

// Stream is the ordered stream of events and responses from a member to an agent, as the agent's
// cache uses it. Its methods may be called concurrently and do not block.
type Stream interface {
	// Observe registers f, which is called before each event is delivered to a watcher. If resync
	// is set, the event stands for unknown changes at or below its path.
	Observe(f func(w tiers.Watcher, ev tiers.Event, resync bool))
	// Ordered reports whether w relies on the order of the stream. While any watcher does, feeds
	// return a change only after the stream has delivered its events.
	Ordered(w tiers.Watcher) bool
	// Join arms the one-shot watch of q, whose result was s, by sharing an equal watch that has not
	// fired. It reports whether there was one.
	Join(q tiers.Query, s tiers.Stat) bool
	// Resume adds a watch that started from cached state. As soon as a member is reachable, the
	// watch is armed there and the watcher is notified if it has missed a change.
	Resume(r Resumption)
	// Invalidator returns a function to call if the cached subtree at root, which was read at zxid
	// since, proves outdated. It makes the persistent watchers that exist now reread. The function
	// neither blocks nor calls watchers itself.
	Invalidator(root string, since tiers.Zxid) func()
	// Offline reports whether the connection has been down for longer than a normal failover.
	Offline() bool
	// Cancel cancels a Follow. Without a connection, p fails with tiers.ErrUnavailable.
	Cancel(p *tiers.Pending)
	// Paths returns the path of every watch of an ordered watcher.
	Paths() []string
	// EachData is like [Hub.EachData].
	EachData(f func(w tiers.Watcher, path string))
}

// Resumption describes a watch and the state that its watcher has seen.
type Resumption struct {
	Watcher tiers.Watcher
	Path    string
	Scope   tiers.Scope
	Caller  []tiers.Identity
	Since   tiers.Zxid // the watcher has seen all changes up to this zxid
	Missing bool       // the znode did not exist at Since
}

// OneShot reports whether a watch of scope s is removed by its first event.
func OneShot(s tiers.Scope) bool { return s == tiers.ScopeData || s == tiers.ScopeChildren }
