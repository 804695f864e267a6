package schedules

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"

	"github.com/strata-coord/strata/internal/agent/mirror"
	"github.com/strata-coord/strata/tiers"
)

// eventChecker is a watcher that reconstructs a cache's contents from its events alone.
type eventChecker struct {
	w      *simulation
	mirror *mirror.Mirror
	path   string            // the watched path
	has    map[string]string // data by path; like last and root, owned by the schedule goroutine
	last   tiers.Zxid        // highest event zxid

	root tiers.Stat // Stat of path at the previous check

	mu          sync.Mutex
	eventCount  int           // guarded by mu
	childEvents []tiers.Zxid  // zxids of children events; guarded by mu
	events      []tiers.Event // other events since the last check; guarded by mu
	unreadable  []tiers.Event // events whose znode an immediate read missed; guarded by mu
}

// Notify implements [tiers.Watcher].
func (e *eventChecker) Notify(ev tiers.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if ev.Type == tiers.NodeChildrenChanged {
		e.childEvents = append(e.childEvents, ev.Zxid)
		return
	}
	if e.eventCount++; e.w.injectedBug == bugDropEvent && e.eventCount%16 == 0 {
		return
	}
	if e.events = append(e.events, ev); ev.Data != nil && e.eventCount%4 == 0 {
		e.w.work.Go(func() { e.read(ev) })
	}
}

// read verifies that the change reported by ev is already readable.
func (e *eventChecker) read(ev tiers.Event) {
	v, ok, err := e.mirror.Read(&tiers.Query{Path: ev.Path, Want: tiers.WantData})
	switch {
	case !ok:
	case err != nil:
		e.mu.Lock()
		e.unreadable = append(e.unreadable, ev)
		e.mu.Unlock()
	case number(v.Data) < number(ev.Data):
		e.w.failf("event before readable: %s=%s, want %s or later", ev.Path, v.Data, ev.Data)
	}
}

// number parses the write counter in data. It returns -1 for other data.
func number(data []byte) int {
	n, err := strconv.Atoi(string(data))
	if err != nil {
		return -1
	}
	return n
}

// outermost returns the cached prefix that contains all other prefixes of p.
func (p *cacheNode) outermost() string { return prefixes[slices.Min(p.keeps)] }

// checkEvents compares the delivered events with the contents of the cache.
func (p *cacheNode) checkEvents() {
	if p.eventChecker == nil {
		e := &eventChecker{
			w: p.w, mirror: p.mirror, path: p.outermost(), has: make(map[string]string),
		}
		if p.mirror.AddWatch(e.path, tiers.ScopeRecursive, e) &&
			p.mirror.AddWatch(e.path, tiers.ScopePersistent, e) {
			p.each(func(z *tiers.Change) { e.has[z.Path] = string(z.Data) })
			p.eventChecker = e
		}
		return
	}
	e := p.eventChecker
	e.mu.Lock()
	events, unreadable, childEvents := e.events, e.unreadable, e.childEvents
	e.events, e.unreadable, e.childEvents = nil, nil, nil
	e.mu.Unlock()
	for i := range events {
		if problem := e.apply(&events[i], len(p.caches) == 1); problem != "" {
			p.w.failf("%s: %s %s %s: %s", problem, p.name, events[i].Type, events[i].Path,
				events[i].Data)
		}
	}
	for _, ev := range unreadable {
		if e.has[ev.Path] == string(ev.Data) {
			p.w.failf("event before readable: %s at %s", ev.Path, p.name)
		}
	}
	n, same := 0, true
	p.each(func(z *tiers.Change) {
		n++
		same = same && e.has[z.Path] == string(z.Data)
	})
	if !same || n != len(e.has) {
		has := make(map[string]tiers.Change)
		p.each(func(z *tiers.Change) { has[z.Path] = *z })
		p.w.failf("lost event: %s has%s, but its watcher has %v after %v", p.name,
			formatZnodes(has), e.has, events)
	}
	if problem := e.compare(childEvents, !p.w.gossip); problem != "" {
		p.w.failf("%s: %s received children events for %s at %v", problem, p.name, e.path,
			childEvents)
	}
	p.checkOneShot()
}

// compare checks the children events against the Stat of e.path, and describes any mismatch.
func (e *eventChecker) compare(childEvents []tiers.Zxid, zxids bool) (problem string) {
	v, ok, err := e.mirror.Read(&tiers.Query{Path: e.path})
	if !ok || err != nil {
		e.root = tiers.Stat{}
		return ""
	}
	was, is := &e.root, &v.Stat
	defer func() { e.root = v.Stat }()
	switch n := len(childEvents); {
	case was.Czxid != is.Czxid: // created since the previous check
	case was.Pzxid != is.Pzxid && n == 0:
		return "lost event"
	case was.Pzxid == is.Pzxid && n > 0:
		return "spurious event"
	case zxids && n > 0 && (childEvents[n-1] != is.Pzxid || !slices.IsSorted(childEvents) ||
		len(slices.Compact(slices.Clone(childEvents))) < n):
		return "events out of order"
	}
	return ""
}

// apply applies an event, and describes any inconsistency. If ordered is set, all events come from
// one cache and must be in commit order; two caches can be at different positions.
func (e *eventChecker) apply(ev *tiers.Event, ordered bool) (problem string) {
	data, exists := e.has[ev.Path]
	switch ev.Type {
	case tiers.NodeCreated:
		if exists {
			problem = "spurious event"
		} else if _, up := e.has[tiers.ParentPath(ev.Path)]; ordered && !up && ev.Path != e.path {
			problem = "events out of order"
		}
		e.has[ev.Path] = string(ev.Data)
	case tiers.NodeDeleted:
		if !exists {
			problem = "spurious event"
		}
		delete(e.has, ev.Path)
		for path := range e.has {
			if ordered && tiers.AtOrBelow(path, ev.Path) {
				problem = "events out of order"
			}
		}
	case tiers.NodeDataChanged:
		if !exists || data == string(ev.Data) {
			problem = "spurious event"
		}
		e.has[ev.Path] = string(ev.Data)
	default:
		problem = "unexpected event type"
	}
	if ordered && ev.Zxid < e.last { // it is always 0 in a gossip tier
		problem = "events out of order"
	}
	e.last = max(e.last, ev.Zxid)
	return problem
}

// canceledCtx makes Copy.Wait return without blocking.
var canceledCtx = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// each calls f for every znode visible on p. A loaded nested cache overrides the outer one.
func (p *cacheNode) each(f func(*tiers.Change)) {
	for _, x := range p.caches {
		if !x.copy.Wait(canceledCtx) {
			continue
		}
		walk(x.copy, prefixes[x.prefix], func(z *tiers.Change) {
			for _, y := range p.caches {
				if y.prefix > x.prefix && tiers.AtOrBelow(z.Path, prefixes[y.prefix]) &&
					y.copy.Wait(canceledCtx) {
					return
				}
			}
			f(z)
		})
	}
}

// oneShot is a one-time watch set by a read.
type oneShot struct {
	path  string
	data  string // empty if the znode did not exist
	mu    sync.Mutex
	fired int // guarded by mu
}

// Notify implements [tiers.Watcher].
func (o *oneShot) Notify(tiers.Event) {
	o.mu.Lock()
	o.fired++
	o.mu.Unlock()
}

// checkOneShot sets a watch with a read, and verifies that the next change fires it exactly once.
func (p *cacheNode) checkOneShot() {
	read := func(o *oneShot, w *tiers.WatchSpec) (ok bool) {
		q := tiers.Query{Path: o.path, Want: tiers.WantStat, Watch: w}
		_, ok, err := p.mirror.Read(&q)
		if ok && err == nil {
			q.Want, q.Watch = tiers.WantData, nil
			v, _, _ := p.mirror.Read(&q)
			o.data = string(v.Data)
		}
		return ok && (err == nil || errors.Is(err, tiers.ErrNoNode))
	}
	if o := p.oneShot; o != nil {
		now := &oneShot{path: o.path}
		if !read(now, nil) {
			return
		}
		o.mu.Lock()
		fired := o.fired
		o.mu.Unlock()
		changed := now.data != o.data
		if fired > 1 || changed && fired == 0 || !changed && fired > 0 && o.data != "" {
			p.w.failf("one-time watch fired %d times: %s is %q at %s, and was %q", fired, o.path,
				now.data, p.name, o.data)
		}
		if fired == 0 {
			return
		}
	}
	o := &oneShot{path: p.outermost() + "/" + strconv.Itoa(p.w.IntN(4))}
	if p.oneShot = nil; read(o, &tiers.WatchSpec{Watcher: o, Scope: tiers.ScopeData}) {
		p.oneShot = o
	}
}
