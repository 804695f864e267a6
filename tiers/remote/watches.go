package remote

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/tiers"
	hub "github.com/strata-coord/strata/tiers/internal/watch"
)

// watches are those of this program, as far as they have not fired.
type watches struct {
	contract func(path string) tiers.Contract // constant
	observer atomic.Pointer[func(tiers.Watcher, tiers.Event, bool)]
	ordered  atomic.Int64 // number of ordered owners; written under mu
	deferred deferredWatches

	mu       sync.Mutex
	last     uint64                   // the last number; guarded by mu
	armings  map[uint64]*arming       // by number; guarded by mu
	watchers map[tiers.Watcher]*owner // guarded by mu
	link     *link                    // on which watches were last rearmed; guarded by mu
	groups   map[uint64]*watchGroup   // by number; guarded by mu
	repeat   map[*arming]int64        // see repeatReports; guarded by mu
	joinable map[groupKey]*watchGroup // guarded by mu
}

// owner is a watcher with its watches. Its fields are guarded by watches.mu.
type owner struct {
	watcher tiers.Watcher
	live    map[place]*arming
	under   int  // armings that are not answered yet
	ordered bool // feeds must not overtake its events; see feedBarrier
	// told is what the watcher has been told of the txn zxid. It is told once of a change, by
	// however many watches it sees it.
	zxid   tiers.Zxid
	told   []change
	events uint64 // number of events received, including duplicates
}

type place struct {
	path  string
	scope tiers.Scope
}

// change is an event of a txn, which may have several that are alike. A watch that sees it again
// sees the next one.
type change struct {
	path  string
	what  tiers.EventType
	seen  []uint64 // the watches that have seen it
	first uint64   // owner.events when it was delivered
}

// maxRecentChanges bounds owner.told. Duplicates of an event arrive close together, while the zxid
// may stay the same for any number of changes outside the replicated tree.
const maxRecentChanges = 64

// isNew records that watch a has received ev, and reports whether ev is a new change instead of a
// duplicate from another watch of the same watcher. Callers hold watches.mu.
func (o *owner) isNew(ev *event, a *arming, replicated bool) bool {
	if zxid := tiers.Zxid(ev.Zxid); o.zxid != zxid {
		o.zxid, o.told = zxid, o.told[:0]
	}
	o.events++
	what := tiers.EventType(ev.Type)
	for i := range o.told {
		if x := &o.told[i]; x.what == what && x.path == ev.Path {
			// Outside the replicated tree, equal zxids do not imply the same change: only a watch
			// that was armed before the first event can duplicate it.
			armedBefore := o.live[a.place] == a && a.armedAt < x.first
			again := slices.Contains(x.seen, a.number) || !replicated && !armedBefore
			if again {
				x.seen, x.first = x.seen[:0], o.events
			}
			x.seen = append(x.seen, a.number)
			return again
		}
	}
	if len(o.told) == maxRecentChanges {
		o.told = slices.Delete(o.told, 0, 1)
	}
	o.told = append(o.told, change{ev.Path, what, []uint64{a.number}, o.events})
	return true
}

// arming is one watch as the member knows it.
type arming struct {
	place

	number  uint64
	owner   *owner
	caller  []tiers.Identity // of the read that armed it
	missing bool             // the znode did not exist then. Guarded by watches.mu
	armedAt uint64           // owner.events when the member confirmed it; guarded by watches.mu
	resumed *baseline        // non-nil if it relies on cached state; guarded by watches.mu
	group   *watchGroup      // nil if it is not shared; guarded by watches.mu
	link    *link            // watches.link when it was created

	// replaced is set once a request asks the member to replace it. Guarded by watches.mu.
	replaced bool
	// partial marks a recursive watch that a read has armed, and which therefore lacks the trees
	// mounted below its path. Guarded by watches.mu.
	partial bool
}

// baseline is the state from which a resumed watch must report changes.
type baseline struct {
	cluster string
	zxid    int64
}

func (ws *watches) init(contract func(path string) tiers.Contract) {
	ws.contract = contract
	ws.groups, ws.joinable = make(map[uint64]*watchGroup), make(map[groupKey]*watchGroup)
	ws.armings, ws.watchers = make(map[uint64]*arming), make(map[tiers.Watcher]*owner)
}

func (p place) once() bool { return hub.OneShot(p.scope) }

// enter makes an arming. Callers hold mu.
func (ws *watches) enter(w tiers.Watcher, at place) *arming {
	o := ws.watchers[w]
	if o == nil {
		o = &owner{watcher: w, live: make(map[place]*arming)}
		ws.watchers[w] = o
	}
	_, isSession := w.(tiers.SessionWatcher)
	if !o.ordered && (isSession || at.once() && !ws.contract(at.path).Linearizable) {
		o.ordered = true
		ws.ordered.Add(1)
	}
	ws.last++
	o.under++
	a := &arming{place: at, number: ws.last, owner: o, armedAt: o.events, link: ws.link}
	ws.armings[a.number] = a
	return a
}

// arm enters the watch of q, and describes it for the member.
func (ws *watches) arm(q *tiers.Query, to *watchSpec) *arming {
	s := q.Watch
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a := ws.enter(s.Watcher, place{q.Path, s.Scope})
	a.caller = q.Caller
	*to = watchSpec{
		Number: a.number, Scope: uint8(s.Scope), Rearm: s.Rearm, Since: int64(s.Since),
		ExpectMissing: s.ExpectMissing,
	}
	if old := a.owner.live[a.place]; old != nil && old.group == nil {
		to.Replaces, old.replaced = old.number, true
	}
	return a
}

// armed records the member's response to a, which may be nil. It returns the connection on which
// the other watches were last rearmed.
func (ws *watches) armed(a *arming, ok, missing bool) *link {
	if a == nil {
		return nil
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	a.owner.under--
	a.missing, a.armedAt = missing, a.owner.events
	_, waits := ws.armings[a.number] // else it has fired already
	if old := a.owner.live[a.place]; old != nil && ok && ws.remove(old) {
		ws.unwatchAtMember(old.memberNumber())
	}
	switch {
	case ok && waits:
		a.owner.live[a.place] = a
	case waits:
		delete(ws.armings, a.number)
	}
	ws.tidy(a.owner)
	return ws.link
}

// tidy forgets a watcher without watches. Callers hold mu.
func (ws *watches) tidy(o *owner) {
	if len(o.live) == 0 && o.under == 0 && ws.watchers[o.watcher] == o {
		delete(ws.watchers, o.watcher)
		if o.ordered {
			ws.ordered.Add(-1)
		}
	}
}

// hit returns the watchers to tell of ev, each once, and the watches that are not known any more.
// Of what was made up here, every watcher is told.
func (ws *watches) hit(ev *event, madeUp bool) (to []tiers.Watcher, unknown []uint64) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	var hits []*arming
	for _, n := range ev.Watches {
		before := len(hits)
		if hits = ws.served(hits, n); len(hits) == before {
			unknown = append(unknown, n)
		}
	}
	for _, a := range hits {
		o := a.owner
		if madeUp || o.isNew(ev, a, ws.contract(ev.Path).ReplicatedZxids) {
			to = append(to, o.watcher)
		}
		if a.once() {
			ws.remove(a)
		}
		ws.tidy(o)
	}
	return to, unknown
}

// deliverEvent notifies the watchers of ev.
func deliverEvent(c *Client, ev *event, madeUp bool) {
	if !madeUp {
		c.watches.deferred.resolve(c, ev.Zxid)
	}
	to, unknown := c.watches.hit(ev, madeUp)
	for _, n := range unknown { // removed while there was no connection
		post(c, kindUnwatch, n)
	}
	if len(to) == 0 {
		return
	}
	public := tiers.Event{
		Type: tiers.EventType(ev.Type), Path: ev.Path, Zxid: tiers.Zxid(ev.Zxid),
		ACL: toACL(ev.ACL), Data: ev.Data,
	}
	for _, w := range to {
		if observe := c.watches.observer.Load(); observe != nil {
			(*observe)(w, public, madeUp)
		}
		w.Notify(public)
	}
}

// AddWatch arms a watch. It returns when the member has it. Without a connection the watch begins
// with the next one, and an event.
func (c *Client) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	q := tiers.Query{Path: path, Watch: &tiers.WatchSpec{Watcher: w, Scope: scope}}
	if who, ok := w.(tiers.IdentifiedWatcher); ok {
		q.Caller = who.Identities()
	}
	if !hub.OneShot(scope) && c.watches.covers(w, place{path, scope}) {
		return nil // replacing the watch would discard its events that are still in the inbox
	}
	if !hub.OneShot(scope) &&
		c.watches.join(w, q.Caller, newGroupKey(place{path, scope}, q.Caller, nil)) {
		return nil
	}
	since := c.Zxid()
	c.mu.Lock()
	l := c.link
	c.mu.Unlock()
	if l != nil {
		record := queryOf(&q)
		a := c.watches.arm(&q, &record.Watch)
		defer retirePartial(c, a)()
		var got answer
		if _, err := c.ask(c.ctx, l, kindAddWatch, &record, &got); err != nil {
			c.watches.armed(a, false, false)
		} else {
			err = got.Err.error()
			if current := c.watches.armed(a, err == nil, false); current != l {
				rearmLate(c, current, a) // a failover has overtaken this goroutine
			} else if !a.once() {
				c.watches.share(a, nil)
			}
			return err
		}
	}
	watchStream{c}.Resume(hub.Resumption{
		Watcher: w, Path: path, Scope: scope, Caller: q.Caller, Since: since,
	})
	return nil
}

// HasWatch tells what has been armed and has not fired.
func (c *Client) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	c.watches.mu.Lock()
	defer c.watches.mu.Unlock()
	o := c.watches.watchers[w]
	return o != nil && len(o.on(path, scope)) > 0
}

// on returns the watches of that scope on exactly that path. Callers hold mu.
func (o *owner) on(path string, scope tiers.Scope) (as []*arming) {
	if scope != tiers.ScopeAny {
		if a := o.live[place{path, scope}]; a != nil {
			as = append(as, a)
		}
		return as
	}
	for s := tiers.ScopeData; s < tiers.ScopeAny; s++ {
		as = append(as, o.on(path, s)...)
	}
	return as
}

// Unwatch removes watches.
func (c *Client) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	ws := &c.watches
	ws.mu.Lock()
	o := ws.watchers[w]
	if o == nil {
		ws.mu.Unlock()
		return false
	}
	var gone []*arming
	if path == "" && scope == tiers.ScopeAny {
		for _, a := range o.live {
			gone = append(gone, a)
		}
	} else {
		gone = o.on(path, scope)
	}
	for _, a := range gone {
		if ws.remove(a) {
			ws.unwatchAtMember(a.memberNumber())
		}
	}
	ws.tidy(o)
	ws.mu.Unlock()
	return len(gone) > 0
}

// attach returns the live watches, which the caller must arm on l. Watches that are resumed later
// arm themselves.
func (ws *watches) attach(l *link) (as []*arming) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.link, ws.repeat = l, make(map[*arming]int64)
	// Persistent groups end with their connection.
	maps.DeleteFunc(ws.joinable, func(key groupKey, _ *watchGroup) bool { return !key.once() })
	for _, o := range ws.watchers {
		for _, a := range o.live {
			as = append(as, a)
		}
	}
	return as
}
