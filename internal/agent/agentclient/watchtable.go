package agentclient

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/sideband"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// watchTable holds the client's watches. Many clients of an agent watch the same znodes, and their
// watches must outlive the connection to a member. The table therefore shares the watches at the
// member, and restores them after a failover. docs/internals/agents.md explains how their events
// are ordered with the cache.
//
// This file sets watches and delivers their events, and restore.go handles the watches that may
// have missed a change. Each watch belongs to a subscription, which is one watch at the member:
//
//   - Every request that sets a watch starts a new subscription, which the member arms atomically
//     with the read. Responses and events may then arrive in any order without losing the watch.
//   - Subscriptions that will report the same changes are merged, so the member keeps one watch for
//     any number of watchers.
//   - A subscription that may have missed a change is deferred until a member has checked it; see
//     deferredWatches.
//
// A subscription is in one of these states:
//
//   - Unconfirmed: its request is in flight. It has one watcher, and can already fire.
//   - Live: it is armed on the current connection, and has reported every change up to the inbox's
//     position. Only live subscriptions are merged, or joined by cached reads.
//   - Deferred: it was armed on a previous connection, or started from the cache. restore compares
//     its state with the member's, and then fires it or makes it live.
//   - Done: it has fired for the last time, or has no watchers.
//
// Only the inbox goroutine notifies watchers and merges subscriptions. A watcher receives each
// change once, even through several subscriptions, and before any response that shows it. If that
// is impossible, a SessionWatcher loses its watches, and any other watcher receives its event late.
//
// For example, two clients watch /a at version 3, and their subscriptions merge. The member fails,
// and /a changes twice. The next connection defers the subscription and reads version 5, so each
// client receives one event before the connection takes requests.
type watchTable struct {
	c        *Client // immutable
	observer atomic.Pointer[func(tiers.Watcher, tiers.Event, bool)]
	ordered  atomic.Int64 // number of watchers that need ordered events; written under mu
	seq      sequence
	// cachedZxid is the highest zxid of the replicated tree that the cache has served.
	cachedZxid atomic.Int64

	mu       sync.Mutex     // guards the following fields, all subscriptions and all owners
	link     *protocol.Link // the latest member connection
	clock    uint64         // source of watch numbers, change IDs and other local timestamps
	latest   [2]change      // the latest change in each tree; see treeOf
	byNumber map[uint64]*subscription
	byPath   map[string][]*subscription // the confirmed subscriptions
	owners   map[tiers.Watcher]*watchOwner
	deferred deferredWatches
}

type watchKey struct {
	path  string
	scope tiers.Scope
}

func (k watchKey) once() bool { return watch.OneShot(k.scope) }

// subscriptionKey identifies the watches that can share a subscription.
type subscriptionKey struct {
	watchKey
	session     bool   // the watchers are SessionWatchers
	credentials string // see keyOf
	// partial marks a recursive watch that was set by a read, and therefore does not cover the
	// routes mounted below its path.
	partial bool
}

// subscription is one watch at the member, and the local watchers that share it.
type subscription struct {
	subscriptionKey
	caller   []tiers.Identity // identities of the request that started it
	watchers []subscriber

	number uint64         // identifies the watch at the member; 0 if it has none
	link   *protocol.Link // the connection on which it is armed, or nil
	// started and confirmed are the values of watchTable.clock when the watch was requested and
	// when the response arrived. confirmed is 0 until then.
	started, confirmed uint64
	since              tiers.Zxid // changes up to this zxid precede the watch; see startZxid
	// unsettled counts its confirmations that have overtaken the inbox. It is not merged meanwhile,
	// because other subscriptions may have undelivered events for changes that it does not report.
	unsettled int
	// done is set once the subscription has fired for the last time or has no watchers.
	done bool
	last [2]uint64 // the ID of the last change that it reported in each tree

	state    watch.State // the znode as the watchers know it
	position int64       // the zxid or tiers.Seq of the read that returned state
	outdated bool        // another subscription has reported a later state of the znode
}

// firedUnconfirmed reports whether s has reported a change, although the request that started it
// has no response yet. The caller must hold watchTable.mu.
func (s *subscription) firedUnconfirmed() bool { return s.confirmed == 0 && s.last != [2]uint64{} }

type subscriber struct {
	*watchOwner
	joined uint64 // watchTable.clock when it set the watch
}

// watchOwner is a watcher and its subscriptions.
type watchOwner struct {
	watcher tiers.Watcher
	// watches holds the confirmed subscriptions. One watch has several if they cannot be merged.
	watches     map[watchKey][]*subscription
	unconfirmed int
	ordered     bool      // feeds must not overtake its events; see feedBarrier
	last        [2]uint64 // the ID of the last change that it received from each tree
}

func (ws *watchTable) init(c *Client) {
	ws.c, ws.owners = c, make(map[tiers.Watcher]*watchOwner)
	ws.byNumber, ws.byPath = make(map[uint64]*subscription), make(map[string][]*subscription)
	ws.deferred.init()
}

// tick returns a new value of the clock. The caller must hold ws.mu.
func (ws *watchTable) tick() uint64 {
	ws.clock++
	return ws.clock
}

// keyOf returns the key of a watch. The member filters events by the digests that the agent has
// presented, so watchers with different digests need a request each. A SessionWatcher checks its
// other identities itself.
func keyOf(w tiers.Watcher, at watchKey, caller []tiers.Identity) subscriptionKey {
	_, session := w.(tiers.SessionWatcher)
	return subscriptionKey{watchKey: at, session: session, credentials: identityKey(caller, session)}
}

// identityKey returns a comparable form of the identities, or of only the digests among them.
func identityKey(caller []tiers.Identity, digestsOnly bool) string {
	var b []byte
	for _, id := range caller {
		if !digestsOnly || id.Scheme == "digest" {
			b = strconv.AppendQuote(append(b, id.Scheme...), id.ID)
		}
	}
	return string(b)
}

// owner returns the owner for w, which is about to set the given watch. The caller must hold ws.mu.
func (ws *watchTable) owner(w tiers.Watcher, key *subscriptionKey) *watchOwner {
	o := ws.owners[w]
	if o == nil {
		o = &watchOwner{watcher: w, watches: make(map[watchKey][]*subscription)}
		ws.owners[w] = o
	}
	if !o.ordered && (key.session || key.once() && !ws.c.Contract(key.path).Linearizable) {
		o.ordered = true
		ws.ordered.Add(1)
	}
	return o
}

// prune deletes o if it has no watches. The caller must hold ws.mu.
func (ws *watchTable) prune(o *watchOwner) {
	if len(o.watches) == 0 && o.unconfirmed == 0 && ws.owners[o.watcher] == o {
		delete(ws.owners, o.watcher)
		if o.ordered {
			ws.ordered.Add(-1)
		}
	}
}

// renumber gives s a new number for a request to the member. The caller must hold ws.mu.
func (ws *watchTable) renumber(s *subscription) {
	delete(ws.byNumber, s.number)
	s.number = ws.tick()
	s.started, ws.byNumber[s.number] = s.number, s
}

// start returns an unconfirmed subscription for w. The caller must hold ws.mu.
func (ws *watchTable) start(
	w tiers.Watcher, key subscriptionKey, caller []tiers.Identity,
) *subscription {
	s, o := &subscription{subscriptionKey: key, caller: caller}, ws.owner(w, &key)
	s.since = ws.startZxid(s)
	ws.renumber(s)
	o.unconfirmed++
	s.watchers = []subscriber{{o, s.started}}
	return s
}

// startZxid returns the newest state that the watchers of a new subscription can have seen, and that
// the current member may lack. A member that lags sends events for older changes as it catches up.
func (ws *watchTable) startZxid(s *subscription) tiers.Zxid {
	if s.session {
		return tiers.Zxid(max(ws.c.floor.Load(), ws.cachedZxid.Load()))
	}
	return tiers.Zxid(ws.c.floor.Load())
}

// finishRequest ends the request that started s, and keeps s if keep is set and s has not fired. It
// reports whether it did. The caller must hold ws.mu.
func (ws *watchTable) finishRequest(s *subscription, keep bool) bool {
	o := s.watchers[0]
	o.unconfirmed--
	s.watchers = s.watchers[:0]
	if !keep || s.done {
		ws.drop(s)
		ws.prune(o.watchOwner)
		return false
	}
	s.confirmed, ws.byPath[s.path] = ws.tick(), append(ws.byPath[s.path], s)
	s.add(o)
	return true
}

// add subscribes a watcher, unless it already is. The caller must hold watchTable.mu.
func (s *subscription) add(w subscriber) {
	if own := w.watches[s.watchKey]; !slices.Contains(own, s) {
		w.watches[s.watchKey], s.watchers = append(own, s), append(s.watchers, w)
	}
}

// unlink removes s from the list under the given key.
func unlink[K comparable](m map[K][]*subscription, key K, s *subscription) {
	rest := slices.DeleteFunc(m[key], func(x *subscription) bool { return x == s })
	if len(rest) > 0 {
		m[key] = rest
	} else {
		delete(m, key)
	}
}

// unsubscribe unsubscribes one watcher from s. The caller must hold ws.mu.
func (ws *watchTable) unsubscribe(s *subscription, o *watchOwner) {
	s.watchers = slices.DeleteFunc(s.watchers, func(w subscriber) bool { return w.watchOwner == o })
	unlink(o.watches, s.watchKey, s)
	if len(s.watchers) == 0 {
		ws.drop(s)
	}
	ws.prune(o)
}

// drop removes s here and at the member. The caller must hold ws.mu.
func (ws *watchTable) drop(s *subscription) {
	if s.link != nil {
		s.link.Send(protocol.Message{Kind: protocol.KindUnwatch, Number: s.number})
	}
	delete(ws.byNumber, s.number)
	unlink(ws.byPath, s.path, s)
	ws.deferred.remove(s)
	for _, w := range s.watchers {
		unlink(w.watches, s.watchKey, s)
		ws.prune(w.watchOwner)
	}
	s.link, s.watchers, s.done = nil, nil, true
}

// isLive reports whether s has reported every change up to the current position of the member's
// stream. The caller must hold ws.mu.
func (ws *watchTable) isLive(s *subscription) bool {
	return s.link != nil && s.link == ws.link && ws.deferred.all[s] == nil
}

// merge moves the watchers of s to another live subscription that will report the same changes from
// now on, if there is one. It runs in the inbox goroutine, after the response that confirmed s. The
// caller must hold ws.mu.
//
// The member sends an event before any response that shows its change. If two one-shot watches are
// confirmed and neither has fired, the znode has therefore not changed between their reads.
func (ws *watchTable) merge(s *subscription) {
	if !ws.isLive(s) {
		return
	}
	i := slices.IndexFunc(ws.byPath[s.path], func(t *subscription) bool {
		return t != s && t.subscriptionKey == s.subscriptionKey && ws.isLive(t) &&
			reportedSameChanges(s, t)
	})
	if i < 0 {
		return
	}
	t := ws.byPath[s.path][i]
	if s.once() && s.position >= t.position {
		// Keep the member's later watch. A change that an ACL hid may have consumed the earlier one.
		s.number, t.number = t.number, s.number
		ws.byNumber[t.number] = t
		t.confirmed, t.state, t.position, t.outdated = s.confirmed, s.state, s.position, s.outdated
	}
	for _, w := range s.watchers {
		t.add(w)
	}
	t.raiseStart(s.since)
	ws.drop(s)
}

// raiseStart records the start of a watch that shares s. Only SessionWatchers need that: others
// may be waiting for the events that s has missed. The caller must hold watchTable.mu.
func (s *subscription) raiseStart(z tiers.Zxid) {
	if s.session {
		s.since = max(s.since, z)
	}
}

// reportedSameChanges reports whether no change has been reported by one subscription and may still
// be reported by the other.
func reportedSameChanges(s, t *subscription) bool {
	if s.unsettled > 0 || t.unsettled > 0 {
		return false
	}
	for i := range s.last {
		if s.last[i] != t.last[i] && max(s.last[i], t.last[i]) > max(s.started, t.started) {
			return false
		}
	}
	return true
}

// join adds w to a live subscription without contacting the member, and reports whether there was
// one. For a one-shot watch, state is the znode as w has read it.
//
// A one-shot subscription that has not fired proves that its version of the znode is current. That
// does not hold for a missing znode: one that an ACL hides can be created and deleted again, which
// consumes the member's watch without an event or a new version.
func (ws *watchTable) join(w tiers.Watcher, key subscriptionKey, state *watch.State) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, s := range ws.byPath[key.path] {
		if s.subscriptionKey == key && ws.isLive(s) &&
			(!key.once() || !s.outdated && s.state.Same(state, key.scope)) {
			s.add(subscriber{ws.owner(w, &key), ws.tick()})
			s.raiseStart(ws.startZxid(s))
			return true
		}
	}
	return false
}

// each calls f for all confirmed subscriptions. f may drop them. The caller must hold ws.mu.
func (ws *watchTable) each(f func(*subscription)) {
	var all []*subscription
	for _, some := range ws.byPath {
		all = append(all, some...)
	}
	for _, s := range all {
		if !s.done {
			f(s)
		}
	}
}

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
		ExpectMissing: spec.ExpectMissing, Loose: !s.session,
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
	if !ws.finishRequest(s, v.Armed && keep) {
		return
	}
	if s.once() {
		ws.recordState(s, v, err)
	}
	ws.merge(s)
}

// fail ends s, which may be nil, because its read will get no response. If s has fired, the cache
// must not serve that read instead, for the reason that attach gives.
func (ws *watchTable) fail(s *subscription) {
	if s == nil {
		return
	}
	ws.mu.Lock()
	w, fired := s.watchers[0].watcher, s.session && s.firedUnconfirmed()
	ws.finishRequest(s, false)
	ws.mu.Unlock()
	if fired {
		w.(tiers.SessionWatcher).WatchesLost(errEventsMissed)
	}
}

// recordState stores the state of the znode that a read for s has returned. The caller must hold
// ws.mu.
func (ws *watchTable) recordState(s *subscription, v *tiers.View, err error) {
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
	l := c.rpc.activeLink()
	if l != nil {
		if answered, err := ws.addAtMember(l, w, key, &q); answered {
			return err
		}
	}
	c.ResumeWatch(Resumption{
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
	record.Watch = protocol.WatchSpec{Number: s.number, Scope: uint8(key.scope), Loose: !s.session}
	ws.mu.Unlock()
	var got protocol.Response
	_, err = ws.c.rpc.roundTrip(ws.c.ctx, l, protocol.KindAddWatch, &record, &got)
	ws.mu.Lock()
	if answered = err == nil && ws.link == l; answered {
		err = got.Err.Decode()
	}
	armed := ws.finishRequest(s, answered && err == nil)
	if armed {
		s.link = l
		s.unsettled++
	}
	ws.mu.Unlock()
	if armed {
		ws.mergeAfterRead(l, s)
	}
	return answered, err
}

// mergeAfterRead merges a subscription that was armed on l without a read. The confirmation has no
// position among the member's events, so it waits for the response to a read, which follows the
// events of all earlier changes. If the watchers rely on the client to report what they miss during
// a failover, that read also returns the znode's state.
func (ws *watchTable) mergeAfterRead(l *protocol.Link, s *subscription) {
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
			s.unsettled--
			if !answered {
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
				ws.unsubscribe(s, ws.owners[w])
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
		ws.unsubscribe(s, o)
		sideband.MarkWatchRemoval(w)
	}
	return len(found) > 0
}

// The rest of this file delivers events, and runs in the inbox goroutine.

var errEventsMissed = fmt.Errorf(
	"%w: watch events may have been missed while the agent was disconnected from the cluster: arm the watches again and reread",
	tiers.ErrUnavailable)

// Events are ordered within a tree, but not across trees.
const (
	replicatedTree = iota
	otherTrees
)

func (ws *watchTable) treeOf(path string) int {
	if ws.c.Contract(path).ReplicatedZxids {
		return replicatedTree
	}
	return otherTrees
}

// change is one change of a znode. The member reports it once for each matching subscription, with
// no other change of the same tree in between.
type change struct {
	id        uint64 // watchTable.clock when it was first reported
	txn       uint64 // the ID of the first reported change of its transaction
	eventType tiers.EventType
	path      string
	zxid      tiers.Zxid
	seq       tiers.Seq
}

// sameTxn reports whether ev belongs to the same transaction as c.
func (ws *watchTable) sameTxn(c *change, ev *tiers.Event, tree int) bool {
	if tree == replicatedTree {
		return ev.Zxid > 0 && ev.Zxid == c.zxid
	}
	return ev.Seq != 0 && ev.Seq == c.seq && ws.c.Contract(ev.Path).Tier == ws.c.Contract(c.path).Tier
}

// identify returns the change that s has reported with ev. The caller must hold ws.mu.
func (ws *watchTable) identify(s *subscription, ev *tiers.Event, tree int) *change {
	latest := &ws.latest[tree]
	// A transaction can make the same change twice, so a subscription's second report is a new one.
	same := *latest == change{latest.id, latest.txn, ev.Type, ev.Path, ev.Zxid, ev.Seq} &&
		s.last[tree] != latest.id
	if tree == otherTrees && ev.Seq == 0 { // without a position, s must predate the change
		same = same && s.confirmed != 0 && s.confirmed < latest.id
	}
	if !same {
		id := ws.tick()
		if !ws.sameTxn(latest, ev, tree) {
			latest.txn = id
		}
		*latest = change{id, latest.txn, ev.Type, ev.Path, ev.Zxid, ev.Seq}
		for _, t := range ws.byPath[ev.Path] {
			t.outdated = tree == otherTrees // elsewhere, zxids keep readers from older states
		}
	}
	return latest
}

// deliverEvent notifies the watchers of an event from the member.
func (ws *watchTable) deliverEvent(e *protocol.Event) {
	ws.deferred.resolve(ws.c, e.Zxid)
	ev := tiers.Event{
		Type: tiers.EventType(e.Type), Path: e.Path, Zxid: tiers.Zxid(e.Zxid),
		ACL: protocol.DecodeACL(e.ACL), Data: e.Data, Seq: tiers.Seq(e.Seq),
		Head: tiers.Zxid(e.Head),
	}
	ws.seq.convert(&ev.Seq)
	tree := ws.treeOf(ev.Path)
	var to []tiers.Watcher
	var lost []subscriber
	ws.mu.Lock()
	for _, n := range e.Watches {
		s := ws.byNumber[n]
		if s == nil || s.done {
			continue
		}
		if tree == replicatedTree && !s.once() && ev.Zxid > 0 && ev.Zxid <= s.since {
			// The change precedes the watch. Reads wait only for the floor, so a session could still
			// read a state that lacks a later change, and would then need its event.
			if s.session && e.Zxid > ws.c.floor.Load() {
				lost = append(lost, s.watchers...)
			}
			continue
		}
		if s.once() {
			s.link = nil // the member has removed its watch
		}
		to = ws.fire(to, s, &ev, tree, ws.identify(s, &ev, tree))
		ws.merge(s)
	}
	ws.mu.Unlock()
	ws.abandon(lost)
	ws.notify(to, &ev, false)
}

// fire records that s reports the change c, and appends the watchers that have not received it yet.
// A persistent watch skips a transaction if any subscription had reported a part of it before the
// watch was set. The caller must hold ws.mu.
func (ws *watchTable) fire(
	to []tiers.Watcher, s *subscription, ev *tiers.Event, tree int, c *change,
) []tiers.Watcher {
	s.last[tree] = c.id
	for _, w := range s.watchers {
		if w.last[tree] != c.id && (s.once() || w.joined < c.txn) {
			w.last[tree], to = c.id, append(to, w.watcher)
		}
	}
	switch {
	case !s.once():
		deleted := ev.Type == tiers.NodeDeleted && ev.Path == s.path
		s.state = watch.State{Exists: !deleted, Missing: deleted}
	case s.confirmed == 0:
		s.done = true // finishRequest drops it
	default:
		ws.drop(s)
	}
	return to
}

// fireDerived fires subscriptions for an event that the client has derived itself, and returns the
// watchers to notify.
func (ws *watchTable) fireDerived(ev *tiers.Event, all ...*subscription) (to []tiers.Watcher) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	tree, id := ws.treeOf(ev.Path), ws.tick()
	for _, s := range all {
		if !s.done {
			to = ws.fire(to, s, ev, tree, &change{id: id, txn: id})
		}
	}
	return to
}

func (ws *watchTable) notify(to []tiers.Watcher, ev *tiers.Event, derived bool) {
	observe := ws.observer.Load()
	for _, w := range to {
		if observe != nil {
			(*observe)(w, *ev, derived)
		}
		w.Notify(*ev)
	}
}

// abandonAll abandons the watches of every SessionWatcher.
func (ws *watchTable) abandonAll() {
	var all []subscriber
	ws.mu.Lock()
	ws.each(func(s *subscription) { all = append(all, s.watchers...) })
	ws.mu.Unlock()
	ws.abandon(all)
}

// reroute abandons the SessionWatchers whose persistent watches cover a path that has switched to
// another tree.
func (ws *watchTable) reroute(change routeChange) {
	var lost []subscriber
	ws.mu.Lock()
	ws.each(func(s *subscription) {
		if s.scope == tiers.ScopePersistent && change.switches(s.path) ||
			s.scope == tiers.ScopeRecursive && change.switchesSubtree(s.path) {
			lost = append(lost, s.watchers...)
		}
	})
	ws.mu.Unlock()
	ws.abandon(lost)
}

// abandon removes all watches of the given SessionWatchers, and notifies those that had any.
func (ws *watchTable) abandon(watchers []subscriber) {
	for _, w := range watchers {
		if s, ok := w.watcher.(tiers.SessionWatcher); ok && ws.Unwatch(s, "", tiers.ScopeAny) {
			s.WatchesLost(errEventsMissed)
		}
	}
}
