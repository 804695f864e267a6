package agentclient

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// This file has the methods with which the cache orders its reads with the member's events and
// responses. They do not block.

// Resumption describes a watch and the state that its watcher has seen.
type Resumption struct {
	Watcher tiers.Watcher
	Path    string
	Scope   tiers.Scope
	Caller  []tiers.Identity
	Since   tiers.Zxid  // the watcher has seen all changes up to this zxid
	State   watch.State // the znode at Since
}

// ObserveEvents registers f, which is called before each event is delivered to a watcher. If f
// receives resync=true, events were missed, and anything at or below the event's path may have
// changed.
func (c *Client) ObserveEvents(f func(w tiers.Watcher, ev tiers.Event, resync bool)) {
	c.watches.observer.Store(&f)
}

// IsOrdered reports whether w must receive each watch event before a read can return the change.
// While any such watcher exists, the cache receives a change only after its events were delivered.
func (c *Client) IsOrdered(w tiers.Watcher) bool {
	if _, ok := w.(tiers.SessionWatcher); ok {
		return true
	}
	ws := &c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	o := ws.owners[w]
	return o != nil && o.ordered
}

// JoinWatch registers the one-shot watch of q without a request to the member, by sharing an
// identical watch that has not fired yet. stat is the Stat that the read returned. JoinWatch
// reports whether there was such a watch.
func (c *Client) JoinWatch(q tiers.Query, stat tiers.Stat) bool {
	w, state := q.Watch.Watcher, watch.StateOf(&stat, nil)
	return c.watches.join(w, keyOf(w, watchKey{q.Path, q.Watch.Scope}, q.Caller), &state)
}

// ResumeWatch adds a watch that started from cached state. As soon as a member is reachable, the
// watch is armed there and the watcher is notified if it has missed a change.
func (c *Client) ResumeWatch(r Resumption) {
	cluster := c.cachedCluster()
	ws, key := &c.watches, keyOf(r.Watcher, watchKey{r.Path, r.Scope}, r.Caller)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	same := func(x *subscription) bool {
		return x.state.Same(&r.State, r.Scope) || x.state.Missing && r.State.Missing
	}
	// If the watcher has this watch on another version, it needs a second one for this version.
	if slices.ContainsFunc(ws.find(r.Watcher, r.Path, r.Scope), func(x *subscription) bool {
		return !x.partial && (!key.once() || same(x) || x.state == r.State)
	}) {
		return
	}
	for _, x := range ws.byPath[r.Path] {
		b := ws.deferred.all[x]
		if b == nil || b.cluster != cluster || x.subscriptionKey != key || !key.once() || !same(x) {
			continue
		}
		b.zxid = max(b.zxid, int64(r.Since))
		x.add(subscriber{ws.owner(r.Watcher, &key), ws.tick()})
		return
	}
	x := ws.start(r.Watcher, key, r.Caller)
	ws.finishRequest(x, true)
	x.state = r.State
	ws.markDeferred(x, cluster, int64(r.Since))
	ws.restoreSoon(x)
}

// Covers reports whether a member serves the replicated tree, and every watch has reported the
// changes that it missed up to and including z.
func (c *Client) Covers(z tiers.Zxid) bool {
	return c.connected.Load() && int64(z) < c.watches.deferred.covered.Load() &&
		!c.ReplicaUnavailable()
}

// RecordServed records that the cache has served the state z of the replicated tree.
func (c *Client) RecordServed(z tiers.Zxid) { raise(&c.watches.cachedZxid, int64(z)) }

// Correct fires the watches that match ev. It is for changes of which members send no event,
// because they only repair cached data that came from a diverged replica.
func (c *Client) Correct(ev tiers.Event) {
	ws := &c.watches
	c.inbox.put(func() {
		var matching []*subscription
		ws.mu.Lock()
		for path := ev.Path; ; path = tiers.ParentPath(path) {
			for _, x := range ws.byPath[path] {
				if watch.Matches(path, x.scope, &ev) {
					matching = append(matching, x)
				}
			}
			if path == "/" {
				break
			}
		}
		ws.mu.Unlock()
		ws.notify(ws.fireDerived(&ev, matching...), &ev, true)
	})
}

// Invalidator returns a function to call if the cached subtree at root, which was read at the given
// zxid, proves outdated. That function tells the persistent watchers that exist now to read again.
// It neither blocks nor calls watchers itself.
func (c *Client) Invalidator(root string, since tiers.Zxid) func() {
	ws := &c.watches
	cluster := c.cachedCluster()
	ws.mu.Lock()
	readAt := ws.tick()
	ws.mu.Unlock()
	return func() {
		c.inbox.put(func() { ws.invalidate(root, readAt, cluster, int64(since)) })
	}
}

// Connectivity returns the current state of the connection to the cluster.
func (c *Client) Connectivity() Connectivity {
	d := &c.rpc
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.connectivity()
}

// ReplicaUnavailable reports whether the connected member has no quorum, and has rejected a read
// because it has restarted or fallen behind. It stays that way for the whole outage, so the agent
// is Offline for the replicated tree until the member reports a quorum or a new commit.
func (c *Client) ReplicaUnavailable() bool {
	at := c.rejectedAt.Load()
	if at == nil {
		return false
	}
	if *at != c.Zxid() || !c.Alone() {
		c.rejectedAt.CompareAndSwap(at, nil)
		return false
	}
	return c.Connectivity() == Online
}

// HasLease reports whether the lease of a session is running, so that it may hold a lock.
func (c *Client) HasLease(id tiers.SessionID) bool {
	return c.sessions.SafeUntil(id).After(time.Now())
}

// HasMember reports whether a connection to a member is open, even if it takes no requests yet.
func (c *Client) HasMember() bool {
	d := &c.rpc
	d.mu.Lock()
	defer d.mu.Unlock()
	return c.hasSpare.Load() || d.dialed != nil && d.dialed.Err() == nil
}

// HasRelay reports whether a relay supplies the change feeds.
func (c *Client) HasRelay() bool {
	d := &c.rpc
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.relay != nil
}

// AvoidStale registers newest, which returns the highest Mzxid of the eventual znodes that the
// cache has from sources other than the given member instance. The agent does not connect to a
// member without a quorum that has missed that write.
func (c *Client) AvoidStale(newest func(uint64) tiers.Zxid) { c.newestCached.Store(&newest) }

// FailSession fails the outstanding requests of a session, as the failover timeout would. It does
// nothing unless the agent is offline.
func (c *Client) FailSession(id tiers.SessionID) { c.rpc.failSession(id) }

// CancelRead abandons the pending read p. If there is no connection, p fails with
// tiers.ErrUnavailable.
func (c *Client) CancelRead(p *tiers.Pending) {
	if x := c.rpc.callOf(p); x != nil {
		c.rpc.cancel(x.number)
	}
}

// OrderedPaths returns the paths watched by watchers that must receive each event before a read can
// return the change; see IsOrdered.
func (c *Client) OrderedPaths() (paths []string) {
	ws := &c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.each(func(x *subscription) {
		if slices.ContainsFunc(x.watchers, func(w subscriber) bool { return w.ordered }) {
			paths = append(paths, x.path)
		}
	})
	return paths
}

// EachDataWatch is like [watch.Hub.EachData].
func (c *Client) EachDataWatch(f func(tiers.Watcher, string)) {
	ws := &c.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for w, o := range ws.owners {
		listed := make(map[string]bool, len(o.watches))
		for at := range o.watches {
			if at.scope != tiers.ScopeChildren && !listed[at.path] {
				listed[at.path] = true
				f(w, at.path)
			}
		}
	}
}
