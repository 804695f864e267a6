package schedules

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/mirror"
)

// ear watches all that a place shows. By the events alone, it knows what there is.
type ear struct {
	w      *world
	mirror *mirror.Mirror
	path   string            // the watched one
	has    map[string]string // data, by path. Owned by the goroutine of the schedule, as last
	last   tiers.Zxid        // of an event

	root tiers.Stat // of path, when it was last looked at; likewise

	mu     sync.Mutex
	heard  int           // guarded by mu
	lists  []tiers.Zxid  // of events that the list of path has changed; guarded by mu
	events []tiers.Event // all others since listen; guarded by mu
	vain   []tiers.Event // whose znode was not there when it was read at once; guarded by mu
}

// Notify implements [tiers.Watcher].
func (e *ear) Notify(ev tiers.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if ev.Type == tiers.NodeChildrenChanged {
		e.lists = append(e.lists, ev.Zxid)
		return
	}
	if e.heard++; e.w.flaw == flawDeaf && e.heard%16 == 0 {
		return
	}
	if e.events = append(e.events, ev); ev.Data != nil && e.heard%4 == 0 {
		e.w.work.Go(func() { e.read(ev) })
	}
}

// read reads what it was told of.
func (e *ear) read(ev tiers.Event) {
	v, ok, err := e.mirror.Read(&tiers.Query{Path: ev.Path, Want: tiers.WantData}, mirror.Need{})
	switch {
	case !ok:
	case err != nil:
		e.mu.Lock()
		e.vain = append(e.vain, ev)
		e.mu.Unlock()
	case number(v.Data) < number(ev.Data):
		e.w.complain("told before it can be read: %s=%s, not %s", ev.Path, v.Data, ev.Data)
	}
}

// number tells how late data was written.
func number(data []byte) int {
	n, err := strconv.Atoi(string(data))
	if err != nil {
		return -1
	}
	return n
}

// outermost is the prefix that has all others that p keeps.
func (p *place) outermost() string { return prefixes[slices.Min(p.keeps)] }

// listen holds what watchers have heard against what the place shows.
func (p *place) listen() {
	if p.ear == nil {
		e := &ear{
			w: p.w, mirror: p.mirror, path: p.outermost(), has: make(map[string]string),
		}
		if p.mirror.AddWatch(e.path, tiers.ScopeRecursive, e) &&
			p.mirror.AddWatch(e.path, tiers.ScopePersistent, e) {
			p.each(func(z *tiers.Change) { e.has[z.Path] = string(z.Data) })
			p.ear = e
		}
		return
	}
	e := p.ear
	e.mu.Lock()
	events, vain, lists := e.events, e.vain, e.lists
	e.events, e.vain, e.lists = nil, nil, nil
	e.mu.Unlock()
	for i := range events {
		if wrong := e.take(&events[i], len(p.shows) == 1); wrong != "" {
			p.w.complain("%s: %s %s %s: %s", wrong, p.name, events[i].Type, events[i].Path,
				events[i].Data)
		}
	}
	for _, ev := range vain {
		if e.has[ev.Path] == string(ev.Data) {
			p.w.complain("told before it can be read: %s at %s", ev.Path, p.name)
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
		p.w.complain("a lost event: %s shows%s, and its watcher knows %v after %v", p.name,
			list(has), e.has, events)
	}
	if wrong := e.compare(lists, !p.w.gossip); wrong != "" {
		p.w.complain("%s: %s hears of changes of the children of %s at %v", wrong, p.name, e.path,
			lists)
	}
	p.listenOnce()
}

// compare holds what was heard of the list of e's path against its Stat.
func (e *ear) compare(lists []tiers.Zxid, zxids bool) (wrong string) {
	v, ok, err := e.mirror.Read(&tiers.Query{Path: e.path}, mirror.Need{})
	if !ok || err != nil {
		e.root = tiers.Stat{}
		return ""
	}
	was, is := &e.root, &v.Stat
	defer func() { e.root = v.Stat }()
	switch n := len(lists); {
	case was.Czxid != is.Czxid: // it has come meanwhile
	case was.Pzxid != is.Pzxid && n == 0:
		return "a lost event"
	case was.Pzxid == is.Pzxid && n > 0:
		return "an event too many"
	case zxids && n > 0 && (lists[n-1] != is.Pzxid || !slices.IsSorted(lists) ||
		len(slices.Compact(slices.Clone(lists))) < n):
		return "events out of order"
	}
	return ""
}

// take takes in an event. It returns what is wrong with it. ordered: one copy tells all of them, in
// the order of commits. Two are not at the same place.
func (e *ear) take(ev *tiers.Event, ordered bool) (wrong string) {
	data, there := e.has[ev.Path]
	switch ev.Type {
	case tiers.NodeCreated:
		if there {
			wrong = "an event too many"
		} else if _, up := e.has[tiers.ParentPath(ev.Path)]; ordered && !up && ev.Path != e.path {
			wrong = "events out of order"
		}
		e.has[ev.Path] = string(ev.Data)
	case tiers.NodeDeleted:
		if !there {
			wrong = "an event too many"
		}
		delete(e.has, ev.Path)
		for path := range e.has {
			if ordered && tiers.AtOrBelow(path, ev.Path) {
				wrong = "events out of order"
			}
		}
	case tiers.NodeDataChanged:
		if !there || data == string(ev.Data) {
			wrong = "an event too many"
		}
		e.has[ev.Path] = string(ev.Data)
	default:
		wrong = "an event of another scope"
	}
	if ordered && ev.Zxid < e.last { // it is always 0 in a gossip tier
		wrong = "events out of order"
	}
	e.last = max(e.last, ev.Zxid)
	return wrong
}

// ended is a context that has.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// each calls f with all that p shows: of two copies, the inner one counts once it has a state.
func (p *place) each(f func(*tiers.Change)) {
	for _, x := range p.shows {
		if !x.copy.Wait(ended) {
			continue
		}
		walk(x.copy, prefixes[x.prefix], func(z *tiers.Change) {
			for _, y := range p.shows {
				if y.prefix > x.prefix && tiers.AtOrBelow(z.Path, prefixes[y.prefix]) &&
					y.copy.Wait(ended) {
					return
				}
			}
			f(z)
		})
	}
}

// once is a watch that a read has armed.
type once struct {
	path string
	data string // empty: there was no znode
	mu   sync.Mutex
	told int // guarded by mu
}

// Notify implements [tiers.Watcher].
func (o *once) Notify(tiers.Event) {
	o.mu.Lock()
	o.told++
	o.mu.Unlock()
}

// listenOnce arms a watch by a read, and holds that it tells of the next change, once.
func (p *place) listenOnce() {
	read := func(o *once, w *tiers.WatchSpec) (ok bool) {
		q := tiers.Query{Path: o.path, Want: tiers.WantStat, Watch: w}
		_, ok, err := p.mirror.Read(&q, mirror.Need{})
		if ok && err == nil {
			q.Want, q.Watch = tiers.WantData, nil
			v, _, _ := p.mirror.Read(&q, mirror.Need{})
			o.data = string(v.Data)
		}
		return ok && (err == nil || errors.Is(err, tiers.ErrNoNode))
	}
	if o := p.once; o != nil {
		now := &once{path: o.path}
		if !read(now, nil) {
			return
		}
		o.mu.Lock()
		told := o.told
		o.mu.Unlock()
		changed := now.data != o.data
		if told > 1 || changed && told == 0 || !changed && told > 0 && o.data != "" {
			p.w.complain("a watch has fired %d times: %s is %q at %s, and was %q", told, o.path,
				now.data, p.name, o.data)
		}
		if told == 0 {
			return
		}
	}
	o := &once{path: p.outermost() + "/" + strconv.Itoa(p.w.IntN(4))}
	if p.once = nil; read(o, &tiers.WatchSpec{Watcher: o, Scope: tiers.ScopeData}) {
		p.once = o
	}
}
