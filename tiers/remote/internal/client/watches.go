package client

import (
	"slices"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/watch"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// subscribe starts the subscription for the watch of a read, and fills in its wire form. It returns
// nil if the watcher already has a recursive watch that covers more than the read could.
func (ws *watchTable) subscribe(q *tiers.Query, to *protocol.WatchSpec) *subscription {
	spec := q.Watch
	key := keyOf(spec.Watcher, watchKey{q.Path, spec.Scope}, q.Caller)
	key.partial = spec.Scope == tiers.ScopeRecursive && ws.c.spansRoutes(q.Path)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if key.partial && ws.covers(spec.Watcher, key.watchKey) {
		return nil
	}
	s := ws.start(spec.Watcher, key, q.Caller)
	*to = protocol.WatchSpec{
		Number: s.number, Scope: uint8(spec.Scope), Rearm: spec.Rearm, Since: int64(spec.Since),
		ExpectMissing: spec.ExpectMissing,
	}
	return s
}

// spansRoutes reports whether a route is mounted below path.
func (c *Client) spansRoutes(path string) bool {
	return slices.ContainsFunc(c.routes.known(), func(r route) bool {
		return r.prefix != path && tiers.AtOrBelow(r.prefix, path)
	})
}

// covers reports whether w has the given watch, including on any routes mounted below its path. The
// caller must hold ws.mu.
func (ws *watchTable) covers(w tiers.Watcher, at watchKey) bool {
	o := ws.owners[w]
	return o != nil &&
		slices.ContainsFunc(o.watches[at], func(s *subscription) bool { return !s.partial })
}

// confirm records the result of the read that started s, which may be nil. If the read has failed
// in the client, keep is false, and a watch that the member has set is removed again.
func (ws *watchTable) confirm(s *subscription, v *tiers.View, err error, keep bool) {
	if s == nil {
		return
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if v.Armed && !s.done {
		s.link = ws.link
	}
	if !ws.finish(s, v.Armed && keep) {
		return
	}
	if s.once() {
		ws.record(s, v, err)
	}
	ws.merge(s)
}

// record stores the state of the znode that a read for s has returned. The caller must hold ws.mu.
func (ws *watchTable) record(s *subscription, v *tiers.View, err error) {
	s.state, s.position, s.outdated = watch.StateOf(&v.Stat, err), int64(v.Zxid), false
	if ws.treeOf(s.path) == otherTrees {
		latest := &ws.latest[otherTrees]
		s.position, s.outdated = int64(v.Seq), latest.path == s.path && latest.seq > v.Seq
	}
}

// AddWatch arms a watch and waits for the member's confirmation. While disconnected, the watch
// starts with the next connection, and reports changes missed until then.
func (ws *watchTable) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	c, q := ws.c, tiers.Query{Path: path}
	if who, ok := w.(tiers.IdentifiedWatcher); ok {
		q.Caller = who.Identities()
	}
	key := keyOf(w, watchKey{path, scope}, q.Caller)
	defer ws.retirePartial(w, key.watchKey)
	ws.mu.Lock()
	has := ws.covers(w, key.watchKey)
	ws.mu.Unlock()
	if !key.once() && (has || ws.join(w, key, nil)) {
		return nil
	}
	since := c.Zxid()
	c.rpc.mu.Lock()
	l := c.rpc.link
	c.rpc.mu.Unlock()
	if l != nil {
		if answered, err := ws.addAtMember(l, w, key, &q); answered {
			return err
		}
	}
	watchStream{c}.Resume(watch.Resumption{
		Watcher: w, Path: path, Scope: scope, Caller: q.Caller, Since: since,
	})
	return nil
}

// addAtMember arms a watch on the connection l. answered is false if l was lost first.
func (ws *watchTable) addAtMember(
	l *protocol.Link, w tiers.Watcher, key subscriptionKey, q *tiers.Query,
) (answered bool, err error) {
	record := protocol.EncodeQuery(q)
	ws.mu.Lock()
	s := ws.start(w, key, q.Caller)
	record.Watch = protocol.WatchSpec{Number: s.number, Scope: uint8(key.scope)}
	ws.mu.Unlock()
	var got protocol.Response
	_, err = ws.c.rpc.roundTrip(ws.c.ctx, l, protocol.KindAddWatch, &record, &got)
	ws.mu.Lock()
	if answered = err == nil && ws.link == l; answered {
		err = got.Err.Decode()
	}
	armed := ws.finish(s, answered && err == nil)
	if armed {
		s.link = l
		s.unsettled++
	}
	ws.mu.Unlock()
	if armed {
		ws.settle(l, s)
	}
	return answered, err
}

// settle merges a subscription that was armed on l without a read. The confirmation has no position
// among the member's events, so settle waits for the response to a read, which follows the events
// of all earlier changes. If the watchers rely on the client to report what they miss during a
// failover, that read also returns the znode's state.
func (ws *watchTable) settle(l *protocol.Link, s *subscription) {
	q := &protocol.Query{Path: s.path, Caller: protocol.EncodeIdentities(s.caller), Prefix: true}
	needsState := s.once() || !s.session
	if !needsState {
		q.Want = uint8(tiers.WantNothing)
	}
	ws.c.rpc.start(&call{kind: protocol.KindRead, record: q, link: l,
		done: func(body []byte, err error) {
			var got protocol.Response
			answered := err == nil && wire.Unmarshal(body, &got) == nil
			ws.mu.Lock()
			defer ws.mu.Unlock()
			if s.unsettled--; !answered {
				return
			}
			if needsState && s.state == (watch.State{}) { // otherwise an event has reported a later one
				r, err := got.Decode()
				s.state = watch.StateOf(&r.View.Stat, err)
			}
			ws.merge(s)
		}})
}

// retirePartial removes the recursive watch that a read has set for w, once w also has the one that
// covers the routes below its path. The events that are already queued are delivered first.
func (ws *watchTable) retirePartial(w tiers.Watcher, at watchKey) {
	if at.scope != tiers.ScopeRecursive {
		return
	}
	ws.c.inbox.put(func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		if !ws.covers(w, at) {
			return
		}
		for _, s := range ws.find(w, at.path, at.scope) {
			if s.partial {
				ws.leave(s, ws.owners[w])
			}
		}
	})
}

// find returns the confirmed subscriptions of w with that scope on exactly that path. The caller
// must hold ws.mu.
func (ws *watchTable) find(w tiers.Watcher, path string, scope tiers.Scope) (all []*subscription) {
	o := ws.owners[w]
	for s := tiers.ScopeData; o != nil && s < tiers.ScopeAny; s++ {
		if s == scope || scope == tiers.ScopeAny {
			all = append(all, o.watches[watchKey{path, s}]...)
		}
	}
	return all
}

// HasWatch reports whether w has a confirmed watch that has not fired.
func (ws *watchTable) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.find(w, path, scope)) > 0
}

// Unwatch removes matching watches and reports whether there were any.
func (ws *watchTable) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	o, found := ws.owners[w], ws.find(w, path, scope)
	if o != nil && path == "" && scope == tiers.ScopeAny {
		found = nil
		for _, some := range o.watches {
			found = append(found, some...)
		}
	}
	for _, s := range found {
		ws.leave(s, o)
	}
	return len(found) > 0
}
