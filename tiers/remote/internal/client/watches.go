package client

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/watch"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// watchTable holds the client's watches that have not fired.
type watchTable struct {
	c        *Client                          // immutable
	contract func(path string) tiers.Contract // immutable
	observer atomic.Pointer[func(tiers.Watcher, tiers.Event, bool)]
	ordered  atomic.Int64 // number of watchers that need ordered events; written under mu
	deferred deferredWatches

	mu       sync.Mutex
	last     uint64                        // the latest watch number; guarded by mu
	byNumber map[uint64]*watchEntry        // guarded by mu
	watchers map[tiers.Watcher]*watchOwner // guarded by mu
	link     *protocol.Link                // on which watches were last rearmed; guarded by mu
	groups   map[uint64]*watchGroup        // by number; guarded by mu
	repeat   map[*watchEntry]int64         // see repeatReports; guarded by mu
	joinable map[groupKey]*watchGroup      // guarded by mu
}

// watchOwner is a watcher and its watches. watchTable.mu guards its fields.
type watchOwner struct {
	watcher     tiers.Watcher
	live        map[watchKey]*watchEntry
	unconfirmed int  // watches that the member has not confirmed yet
	ordered     bool // feeds must not overtake its events; see feedBarrier
	// zxid and recent record the changes delivered for one transaction, so that a watcher receives
	// each change once, however many of its watches match.
	zxid   tiers.Zxid
	recent []deliveredChange
	events uint64 // number of events received, including duplicates
}

type watchKey struct {
	path  string
	scope tiers.Scope
}

// deliveredChange records an event that was delivered to a watcher, for deduplication. A
// transaction may contain several identical changes, so a second report from the same watch counts
// as a new change.
type deliveredChange struct {
	path  string
	what  tiers.EventType
	seen  []uint64 // watches that have reported it
	first uint64   // watchOwner.events when it was delivered
}

// maxRecentChanges limits the length of watchOwner.recent. A limit is needed because, outside the
// replicated tree, any number of changes can share a zxid. A small one suffices because duplicates
// arrive close together.
const maxRecentChanges = 64

// isNew records that watch a has received ev, and reports whether ev is a new change instead of a
// duplicate from another watch of the same watcher. Callers hold watchTable.mu.
func (o *watchOwner) isNew(ev *protocol.Event, a *watchEntry, replicated bool) bool {
	if zxid := tiers.Zxid(ev.Zxid); o.zxid != zxid {
		o.zxid, o.recent = zxid, o.recent[:0]
	}
	o.events++
	what := tiers.EventType(ev.Type)
	for i := range o.recent {
		if x := &o.recent[i]; x.what == what && x.path == ev.Path {
			// Outside the Raft-replicated tree, different changes can share a zxid. There, an event
			// counts as a duplicate only if its watch was already set when the first such event
			// arrived.
			armedBefore := o.live[a.watchKey] == a && a.armedAt < x.first
			again := slices.Contains(x.seen, a.number) || !replicated && !armedBefore
			if again {
				x.seen, x.first = x.seen[:0], o.events
			}
			x.seen = append(x.seen, a.number)
			return again
		}
	}
	if len(o.recent) == maxRecentChanges {
		o.recent = slices.Delete(o.recent, 0, 1)
	}
	o.recent = append(o.recent, deliveredChange{ev.Path, what, []uint64{a.number}, o.events})
	return true
}

// watchEntry is one watch that is registered with the member.
type watchEntry struct {
	watchKey

	number  uint64
	owner   *watchOwner
	caller  []tiers.Identity // identities of the read that set the watch
	missing bool             // the znode did not exist when set; guarded by watchTable.mu
	armedAt uint64           // watchOwner.events at confirmation; guarded by watchTable.mu
	resumed *baseline        // non-nil if it relies on cached state; guarded by watchTable.mu
	group   *watchGroup      // nil if it is not shared; guarded by watchTable.mu
	link    *protocol.Link   // watchTable.link when it was created

	// replaced is set once the client has asked the member to replace this watch with a new one.
	// Guarded by watchTable.mu.
	replaced bool
	// partial marks a recursive watch that was set by a read, and therefore does not cover the
	// routes mounted below its path. Guarded by watchTable.mu.
	partial bool
}

// baseline identifies the cached state, by cluster and zxid, that a watcher read when it set a
// watch. The watch must report all changes after that state.
type baseline struct {
	cluster string
	zxid    int64
}

func (ws *watchTable) init(contract func(path string) tiers.Contract) {
	ws.contract = contract
	ws.groups, ws.joinable = make(map[uint64]*watchGroup), make(map[groupKey]*watchGroup)
	ws.byNumber, ws.watchers = make(map[uint64]*watchEntry), make(map[tiers.Watcher]*watchOwner)
}

func (p watchKey) once() bool { return watch.OneShot(p.scope) }

// add creates a watch that the member has not confirmed yet. The caller must hold ws.mu.
func (ws *watchTable) add(w tiers.Watcher, at watchKey) *watchEntry {
	o := ws.watchers[w]
	if o == nil {
		o = &watchOwner{watcher: w, live: make(map[watchKey]*watchEntry)}
		ws.watchers[w] = o
	}
	_, isSession := w.(tiers.SessionWatcher)
	if !o.ordered && (isSession || at.once() && !ws.contract(at.path).Linearizable) {
		o.ordered = true
		ws.ordered.Add(1)
	}
	ws.last++
	o.unconfirmed++
	a := &watchEntry{watchKey: at, number: ws.last, owner: o, armedAt: o.events, link: ws.link}
	ws.byNumber[a.number] = a
	return a
}

// arm registers the watch of q locally, and fills in the WatchSpec that asks the member to set it.
func (ws *watchTable) arm(q *tiers.Query, to *protocol.WatchSpec) *watchEntry {
	s := q.Watch
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a := ws.add(s.Watcher, watchKey{q.Path, s.Scope})
	a.caller = q.Caller
	*to = protocol.WatchSpec{
		Number: a.number, Scope: uint8(s.Scope), Rearm: s.Rearm, Since: int64(s.Since),
		ExpectMissing: s.ExpectMissing,
	}
	if old := a.owner.live[a.watchKey]; old != nil && old.group == nil {
		to.Replaces, old.replaced = old.number, true
	}
	return a
}

// confirm records the member's response to a request that set a watch. It does nothing for a nil
// watch. It returns the connection on which the other watches were last restored, so that the
// caller can detect a failover.
func (ws *watchTable) confirm(a *watchEntry, ok, missing bool) *protocol.Link {
	if a == nil {
		return nil
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.confirmLocked(a, ok, missing)
	return ws.link
}

// rollBack removes a watch that the member set for a read that then failed in the client. If it
// replaced a watch that the watcher still has, it is kept instead, because the member has already
// dropped the replaced one. It does nothing for a nil watch.
func (ws *watchTable) rollBack(a *watchEntry, replaced uint64, missing bool) {
	if a == nil {
		return
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	old := a.owner.live[a.watchKey]
	keep := old != nil && old.number == replaced
	ws.confirmLocked(a, keep, missing)
	if !keep {
		ws.unwatchAtMember(a.number)
	}
}

// confirmLocked activates or deletes an unconfirmed watch. The caller must hold ws.mu.
func (ws *watchTable) confirmLocked(a *watchEntry, ok, missing bool) {
	a.owner.unconfirmed--
	a.missing, a.armedAt = missing, a.owner.events
	_, waits := ws.byNumber[a.number] // otherwise it has already fired
	if old := a.owner.live[a.watchKey]; old != nil && ok && ws.remove(old) {
		ws.unwatchAtMember(old.memberNumber())
	}
	switch {
	case ok && waits:
		a.owner.live[a.watchKey] = a
	case waits:
		delete(ws.byNumber, a.number)
	}
	ws.pruneOwner(a.owner)
}

// pruneOwner deletes o if it has no watches. Callers hold mu.
func (ws *watchTable) pruneOwner(o *watchOwner) {
	if len(o.live) == 0 && o.unconfirmed == 0 && ws.watchers[o.watcher] == o {
		delete(ws.watchers, o.watcher)
		if o.ordered {
			ws.ordered.Add(-1)
		}
	}
}

// match returns the watchers to notify of ev, each once. It also returns those of the event's watch
// numbers that the client no longer knows. An event that the client generated itself (synthetic) is
// not deduplicated.
func (ws *watchTable) match(
	ev *protocol.Event, synthetic bool,
) (to []tiers.Watcher, unknown []uint64) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	var hits []*watchEntry
	for _, n := range ev.Watches {
		before := len(hits)
		if hits = ws.served(hits, n); len(hits) == before {
			unknown = append(unknown, n)
		}
	}
	for _, a := range hits {
		o := a.owner
		if synthetic || o.isNew(ev, a, ws.contract(ev.Path).ReplicatedZxids) {
			to = append(to, o.watcher)
		}
		if a.once() {
			ws.remove(a)
		}
		ws.pruneOwner(o)
	}
	return to, unknown
}

// deliverEvent notifies the watchers of ev.
func (ws *watchTable) deliverEvent(ev *protocol.Event, synthetic bool) {
	if !synthetic {
		ws.deferred.resolve(ws.c, ev.Zxid)
	}
	to, unknown := ws.match(ev, synthetic)
	for _, n := range unknown { // removed while there was no connection
		ws.c.rpc.post(protocol.KindUnwatch, n)
	}
	if len(to) == 0 {
		return
	}
	public := tiers.Event{
		Type: tiers.EventType(ev.Type), Path: ev.Path, Zxid: tiers.Zxid(ev.Zxid),
		ACL: protocol.DecodeACL(ev.ACL), Data: ev.Data,
	}
	for _, w := range to {
		if observe := ws.observer.Load(); observe != nil {
			(*observe)(w, public, synthetic)
		}
		w.Notify(public)
	}
}

// AddWatch arms a watch and waits for the member's confirmation. While disconnected, the watch
// starts with the next connection, and reports changes missed until then.
func (ws *watchTable) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	q := tiers.Query{Path: path, Watch: &tiers.WatchSpec{Watcher: w, Scope: scope}}
	if who, ok := w.(tiers.IdentifiedWatcher); ok {
		q.Caller = who.Identities()
	}
	if !watch.OneShot(scope) && ws.covers(w, watchKey{path, scope}) {
		return nil // replacing the watch would discard its events that are still in the inbox
	}
	if !watch.OneShot(scope) &&
		ws.join(w, q.Caller, newGroupKey(watchKey{path, scope}, q.Caller, nil)) {
		return nil
	}
	since := ws.c.Zxid()
	ws.c.rpc.mu.Lock()
	l := ws.c.rpc.link
	ws.c.rpc.mu.Unlock()
	if l != nil {
		record := protocol.EncodeQuery(&q)
		a := ws.arm(&q, &record.Watch)
		defer ws.retirePartial(a)()
		var got protocol.Response
		if _, err := ws.c.rpc.roundTrip(ws.c.ctx, l, protocol.KindAddWatch, &record,
			&got); err != nil {
			ws.confirm(a, false, false)
		} else {
			err = got.Err.Decode()
			if current := ws.confirm(a, err == nil, false); current != l {
				ws.rearmLate(current, a) // a failover happened while waiting, so restore the watch
			} else if !a.once() {
				ws.share(a, nil)
			}
			return err
		}
	}
	watchStream{ws.c}.Resume(watch.Resumption{
		Watcher: w, Path: path, Scope: scope, Caller: q.Caller, Since: since,
	})
	return nil
}

// HasWatch reports whether w has a confirmed watch that has not fired.
func (ws *watchTable) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	o := ws.watchers[w]
	return o != nil && len(o.find(path, scope)) > 0
}

// find returns the watches of that scope on exactly that path. Callers hold watchTable.mu.
func (o *watchOwner) find(path string, scope tiers.Scope) (as []*watchEntry) {
	if scope != tiers.ScopeAny {
		if a := o.live[watchKey{path, scope}]; a != nil {
			as = append(as, a)
		}
		return as
	}
	for s := tiers.ScopeData; s < tiers.ScopeAny; s++ {
		as = append(as, o.find(path, s)...)
	}
	return as
}

// Unwatch removes matching watches and reports whether there were any.
func (ws *watchTable) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	ws.mu.Lock()
	o := ws.watchers[w]
	if o == nil {
		ws.mu.Unlock()
		return false
	}
	var gone []*watchEntry
	if path == "" && scope == tiers.ScopeAny {
		for _, a := range o.live {
			gone = append(gone, a)
		}
	} else {
		gone = o.find(path, scope)
	}
	for _, a := range gone {
		if ws.remove(a) {
			ws.unwatchAtMember(a.memberNumber())
		}
	}
	ws.pruneOwner(o)
	ws.mu.Unlock()
	return len(gone) > 0
}

// attach switches the table to the connection l and returns the existing watches, which the caller
// must restore on it. Watches that are added later restore themselves.
func (ws *watchTable) attach(l *protocol.Link) (as []*watchEntry) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.link, ws.repeat = l, make(map[*watchEntry]int64)
	// Local watchers can share one persistent watch on the member. Those watches ended with the
	// previous connection, so stop offering them to new watchers.
	maps.DeleteFunc(ws.joinable, func(key groupKey, _ *watchGroup) bool { return !key.once() })
	for _, o := range ws.watchers {
		for _, a := range o.live {
			as = append(as, a)
		}
	}
	return as
}
