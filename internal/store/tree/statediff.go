package tree

import (
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/store/paths"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// replaceContent replaces the tree's state, and then fires the watch events and session callbacks
// for the differences. It computes most differences before taking the lock, which is safe because
// only the apply goroutine writes the old state. Readers are blocked only while the events fire and
// the most recently added watches are compared. fire delivers the events.
func (t *Tree) replaceContent(now *content, fire func(...tiers.Event)) {
	old := t.content
	d := stateDiff{old: &old, now: now}
	d.compareArea(t.hub.Survey())
	for range 3 {
		more := t.hub.Surveyed(false)
		if more.Empty() {
			break
		}
		d.compareArea(more)
	}
	t.changes.callbacks.addSessionDiff(&old, now)
	t.mu.Lock()
	t.content = *now
	t.summary.update(&t.content)
	t.history.Reset(uint64(now.zxid))
	t.losses.recordMissed(&old, &t.content)
	d.compareArea(t.hub.Surveyed(true))
	if t.Quarantined() == nil && !t.changes.bugs.dropRestoreEvents() {
		fire(d.events()...)
	}
	t.mu.Unlock()
	t.changes.callbacks.flush()
}

// stateDiff computes the watch events for replacing one state with another. The intermediate
// changes are unknown, so it produces the fewest events that explain each watched path's
// difference.
type stateDiff struct {
	old, now *content
	found    []pathEvents // sorted by path, without duplicates
	seen     int          // number of paths compared
	scratch  [2]state     // holds the results of comparePath
}

// pathEvents holds the watch events for one path, with deletions separate from other events.
type pathEvents struct {
	path       string
	gone, rest []tiers.Event
}

// events returns all events. Deletions come first, children before parents, and the other events
// follow, parents before children.
func (d *stateDiff) events() []tiers.Event {
	all := make([]tiers.Event, 0, len(d.found))
	for _, found := range slices.Backward(d.found) {
		all = append(all, found.gone...)
	}
	for i := range d.found {
		all = append(all, d.found[i].rest...)
	}
	return all
}

// compareArea compares the given watched paths in the old and new states, and adds a watch event
// for each difference. Its cost is proportional to the number of znodes that those watches cover.
func (d *stateDiff) compareArea(a watch.Area) {
	was := len(d.found)
	for _, path := range a.Paths {
		d.comparePath(path)
	}
	slices.Sort(a.Below)
	var roots paths.Index[struct{}]
	for _, root := range a.Below {
		if _, covered := roots.Nearest(root); !covered {
			roots.Set(root, struct{}{})
			d.compareSubtree(root)
		}
	}
	if len(d.found) == was {
		return
	}
	slices.SortStableFunc(d.found,
		func(a, b pathEvents) int { return strings.Compare(a.path, b.path) })
	d.found = slices.CompactFunc(d.found, func(a, b pathEvents) bool { return a.path == b.path })
}

// compareSubtree compares path and all of its descendants in either state.
func (d *stateDiff) compareSubtree(path string) {
	for todo := []string{path}; len(todo) > 0; {
		path := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		before, now := d.comparePath(path)
		if path == "/" {
			path = ""
		}
		if now != nil {
			for name := range now.kids.all() {
				todo = append(todo, path+"/"+name)
			}
		}
		if before != nil {
			for name := range before.kids.all() {
				if now == nil || !now.kids.has(name) {
					todo = append(todo, path+"/"+name)
				}
			}
		}
	}
}

// comparePath adds the events for one path and returns its old and new states, which are valid
// until the next call.
func (d *stateDiff) comparePath(path string) (before, now *state) {
	d.seen++
	d.scratch = [2]state{}
	p, _ := d.old.znodes.get(path)
	q, _ := d.now.znodes.get(path)
	if p.exists() {
		before = &d.scratch[0]
		d.old.unpack(path, p, before)
	}
	if q.exists() {
		now = &d.scratch[1]
		d.now.unpack(path, q, now)
	}
	if p.equal(q) {
		return before, now
	}

	m := pathEvents{path: path}
	event := func(to *[]tiers.Event, e tiers.EventType, z *state) {
		*to = append(*to, eventOf(e, path, z, d.now.zxid))
	}
	again := before != nil && now != nil && before.czxid != now.czxid // deleted and recreated
	if before != nil && (now == nil || again) {
		event(&m.gone, tiers.NodeDeleted, before)
	}
	if now != nil {
		fresh := before == nil || again
		switch {
		case fresh:
			event(&m.rest, tiers.NodeCreated, now)
		case before.mzxid != now.mzxid:
			event(&m.rest, tiers.NodeDataChanged, now)
		}
		if fresh && now.kids.len() > 0 || !fresh && before.pzxid != now.pzxid {
			event(&m.rest, tiers.NodeChildrenChanged, now)
		}
	}

	if len(m.gone)+len(m.rest) > 0 {
		d.found = append(d.found, m)
	}
	return before, now
}
