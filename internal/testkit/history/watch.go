package history

import (
	"cmp"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// observer wraps a watcher and records its events.
type observer struct {
	client *Client
	to     tiers.Watcher
	// lasting means that the watcher has had a persistent watch, or one that predates this history,
	// so that its events cannot be matched to one-shot watches. Guarded by Recorder.mu.
	lasting bool
}

// receivedEvent is an event that a watcher received.
type receivedEvent struct {
	observer *observer
	when     stamp
	event    tiers.Event
}

// arm records a watch that a read requested.
type arm struct {
	client   *Client
	observer *observer
	path     string
	scope    tiers.Scope
	called   stamp
	from     stamp      // when the read confirmed the watch; seq is 0 if it has not
	zxid     tiers.Zxid // the zxid of the state that the read returned
	until    stamp      // when the watch stopped being required to fire
	exists   bool       // the read found the znode
}

func (c *Client) observer(w tiers.Watcher) *observer {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.watchers[w]
	if e == nil {
		e = &observer{client: c, to: w}
		c.watchers[w] = e
	}
	return e
}

// recordScope notes whether the watcher has set a persistent watch. If so, its events can no longer
// be matched to individual one-shot watches.
func (e *observer) recordScope(s tiers.Scope) {
	if s == tiers.ScopeData || s == tiers.ScopeChildren {
		return
	}
	e.client.rec.mu.Lock()
	e.lasting = true
	e.client.rec.mu.Unlock()
}

// Notify implements tiers.Watcher.
func (e *observer) Notify(ev tiers.Event) {
	r := e.client.rec
	r.mu.Lock()
	r.events = append(r.events, &receivedEvent{observer: e, when: r.now(), event: ev})
	r.mu.Unlock()
	e.to.Notify(ev)
}

// arm records the query's watch and replaces its watcher with a recording one.
func (c *Client) arm(_ *Op, q *tiers.Query) *arm {
	if q.Watch == nil {
		return nil
	}
	spec := *q.Watch
	e := c.observer(spec.Watcher)
	spec.Watcher = e
	q.Watch = &spec
	e.recordScope(spec.Scope)
	a := &arm{client: c, observer: e, path: q.Path, scope: spec.Scope, until: stamp{seq: never}}
	c.rec.mu.Lock()
	a.called = c.rec.now()
	c.rec.arms = append(c.rec.arms, a)
	c.rec.mu.Unlock()
	return a
}

func (a *arm) armed(o *Op) {
	if a == nil {
		return
	}
	r := a.client.rec
	r.mu.Lock()
	defer r.mu.Unlock()
	if o.view.Armed {
		a.from, a.zxid, a.exists = o.done, o.zxid, o.outcome == OK
	} else if a.until.seq == never {
		a.until = o.done
	}
}

// mustHaveNotified reports whether a member that has returned zxid z to a client must already have
// fired the watch for the given change. It normally must if z includes that change. The exception
// is a znode that was created and deleted again: a member that catches up from a snapshot then has
// no change to report.
func (h *history) mustHaveNotified(a *arm, change, z tiers.Zxid) bool {
	if z < change || a.exists || a.scope != tiers.ScopeData {
		return z >= change
	}
	f := h.at(a.path, z)
	return f != nil && f.change != deleted && h.mayHave(tiers.OpDelete, a.path, never) == 0 &&
		(!h.ephemeral[a.path] || h.aliveAt(f.owner, z))
}

// exposedBefore reports whether the member that holds a watch showed the given change to a client
// before it sent the watch event, or at any time if event is nil. If not, the member may have
// skipped over the change by installing a snapshot, in which case the event rightly carries the
// snapshot's zxid.
func (h *history) exposedBefore(a *arm, change tiers.Zxid, event *receivedEvent) bool {
	between := func(member string, z tiers.Zxid, when int64) bool {
		return member == a.client.member && when > a.from.seq &&
			(event == nil || z < event.event.Zxid && when < event.when.seq) &&
			h.mustHaveNotified(a, change, z)
	}
	for _, o := range h.ops {
		if o.done.seq != never && between(o.client.member, o.zxid, o.done.seq) {
			return true
		}
	}
	for _, s := range h.events {
		if between(s.observer.client.member, s.event.Zxid, s.when.seq) {
			return true
		}
	}
	return false
}

// oneShot reports whether the watch fires only once.
func (a *arm) oneShot() bool { return a.scope == tiers.ScopeData || a.scope == tiers.ScopeChildren }

// wants reports whether ev would fire the watch.
func (a *arm) wants(ev *tiers.Event) bool {
	if ev.Path != a.path || ev.Zxid <= a.zxid {
		return false
	}
	return ev.Type == tiers.NodeDeleted ||
		(ev.Type == tiers.NodeChildrenChanged) == (a.scope == tiers.ScopeChildren)
}

// firstWatchedChange returns the zxid of the first known change that must fire the watch, or 0 if
// there is none.
func (h *history) firstWatchedChange(a *arm, family map[string][]string) tiers.Zxid {
	if a.scope == tiers.ScopeData {
		return h.firstChange(a.path, a.zxid)
	}
	var first tiers.Zxid
	scan := func(path string, deletions bool) {
		for i := range h.facts[path] {
			if f := &h.facts[path][i]; f.zxid > a.zxid &&
				(f.change == deleted || f.change == created && !deletions) &&
				(first == 0 || f.zxid < first) {
				first = f.zxid
			}
		}
	}
	scan(a.path, true)
	for _, child := range family[a.path] {
		scan(child, false)
	}
	return first
}

// finalShowsChange reports whether the final tree shows a change that should have fired the watch.
func (h *history) finalShowsChange(a *arm) bool {
	if h.options.Final == nil || !a.exists {
		return false
	}
	z, exists := h.options.Final[a.path]
	return !exists || z.Stat.Czxid > a.zxid ||
		a.scope == tiers.ScopeChildren && z.Stat.Pzxid > a.zxid
}

// checkWatches verifies that a one-shot watch fires exactly once, for the first change after its
// read, and before its client can read that change or a later one. It also verifies that each
// watcher receives events in commit order.
func (h *history) checkWatches() error {
	delivered := make(map[*observer][]*receivedEvent)
	for _, s := range h.events {
		if before := delivered[s.observer]; len(before) > 0 &&
			before[len(before)-1].event.Zxid > s.event.Zxid {
			return h.violation("watch order", s.when, nil,
				"%s received an event for zxid %v after one for zxid %v",
				s.observer.client.name, s.event.Zxid, before[len(before)-1].event.Zxid)
		}
		delivered[s.observer] = append(delivered[s.observer], s)
	}
	reads := make(map[*Client][]*Op) // completed reads, in order of completion
	for _, o := range h.ops {
		if o.query != nil && o.done.seq != never && o.zxid > 0 {
			reads[o.client] = append(reads[o.client], o)
		}
	}
	for _, os := range reads {
		slices.SortFunc(os, func(a, b *Op) int { return cmp.Compare(a.done.seq, b.done.seq) })
	}
	family := h.children()
	for _, a := range h.arms {
		if a.from.seq == 0 || !a.oneShot() {
			continue
		}
		change := h.firstWatchedChange(a, family)
		var event *receivedEvent
		for _, s := range delivered[a.observer] {
			if a.wants(&s.event) {
				event = s
				break
			}
		}
		if change == 0 && event == nil && a.until.seq == never && h.finalShowsChange(a) {
			return h.violation("lost watch", a.from, nil,
				"%s set a watch on %s at zxid %v and received no event, although the final tree differs",
				a.client.name, a.path, a.zxid)
		}
		if change == 0 {
			continue
		}
		if event != nil && event.event.Zxid > change && h.exposedBefore(a, change, event) {
			return h.violation("lost watch", event.when, nil,
				"%s set a watch on %s at zxid %v and missed the change at zxid %v: its next event was for zxid %v",
				a.client.name, a.path, a.zxid, change, event.event.Zxid)
		}
		if event == nil && a.until.seq == never &&
			(h.mustHaveNotified(a, change, h.newest) || h.exposedBefore(a, change, nil)) {
			return h.violation("lost watch", a.from, nil,
				"%s set a watch on %s at zxid %v and received no event for the change at zxid %v",
				a.client.name, a.path, a.zxid, change)
		}
		for _, o := range reads[a.client] {
			if o.done.seq > a.until.seq || event != nil && o.done.seq > event.when.seq {
				break
			}
			if o.done.seq > a.from.seq && h.mustHaveNotified(a, change, o.zxid) {
				return h.violation("late watch", o.done, nil,
					"%s set a watch on %s at zxid %v, and the znode changed at zxid %v, but the client read at zxid %v before it received the event",
					a.client.name, a.path, a.zxid, change, o.zxid)
			}
		}
	}
	return h.checkOneShots()
}

// checkOneShots verifies that a watcher with only one-shot watches receives no event without a
// matching watch that has not fired yet.
func (h *history) checkOneShots() error {
	type spot struct {
		observer *observer
		path     string
	}
	open := make(map[spot][]*arm)
	for _, a := range h.arms {
		open[spot{a.observer, a.path}] = append(open[spot{a.observer, a.path}], a)
	}
	for _, s := range h.events {
		if s.observer.lasting {
			continue
		}
		var rest []*arm
		var doubtful *arm // a watch whose read failed, so it may or may not be set
		ended := 0
		for _, a := range open[spot{s.observer, s.event.Path}] {
			switch {
			case a.called.seq > s.when.seq || !a.wants(&s.event):
			case a.from.seq == 0 && doubtful == nil:
				doubtful = a
			case a.from.seq > 0:
				ended++
				continue
			}
			rest = append(rest, a)
		}
		switch {
		case ended > 0:
		case doubtful != nil:
			rest = slices.DeleteFunc(rest, func(a *arm) bool { return a == doubtful })
		default:
			return h.violation("told unasked", s.when, nil,
				"%s received event %v for %s at zxid %v without a matching watch",
				s.observer.client.name,
				s.event.Type, s.event.Path, s.event.Zxid)
		}
		open[spot{s.observer, s.event.Path}] = rest
	}
	return nil
}
