package sessionorder

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// timeline is the sequence of a group's states. Position p is the state after p writes.
type timeline struct {
	*group
	validUntil time.Duration    // see group.orderedUntil
	writes     []appliedWrite   // indexed by position; the first is a placeholder
	positions  map[*request]int // the inverse of writes
	values     map[string][]version
	listings   map[string][]version
	names      map[string]map[string]bool // the children of each directory at the last position
}

type appliedWrite struct {
	*request
	events []event
	// earliest is when this write and all earlier ones had been sent.
	earliest time.Duration
}

// version is a znode's value or list of children from a position on. The value of a missing znode
// is empty.
type version struct {
	position int
	text     string
}

func versionAt(versions []version, position int) string {
	i := sort.Search(len(versions), func(i int) bool { return versions[i].position > position })
	if i == 0 {
		return ""
	}
	return versions[i-1].text
}

func newTimeline(g *group) *timeline {
	t := &timeline{
		group: g, writes: make([]appliedWrite, 1), positions: map[*request]int{},
		values: map[string][]version{}, listings: map[string][]version{},
		names: map[string]map[string]bool{}, validUntil: g.orderedUntil(),
	}
	for _, dir := range g.dirs {
		t.names[dir] = map[string]bool{}
	}
	if len(g.setup) > 0 {
		t.apply(&request{op: jute.OpMulti, steps: g.setup})
	}
	return t
}

func (t *timeline) last() int { return len(t.writes) - 1 }

func (t *timeline) exists(znode string, position int) bool {
	return versionAt(t.values[znode], position) != ""
}

// canApply reports whether a write succeeds at the last position. Its steps must be independent of
// each other.
func (t *timeline) canApply(r *request) bool {
	return !slices.ContainsFunc(r.steps, func(s step) bool {
		parent := path.Dir(s.path)
		return t.exists(s.path, t.last()) == (s.op == jute.OpCreate) ||
			t.contains(parent) && !t.exists(parent, t.last())
	})
}

func (t *timeline) apply(r *request) {
	position := len(t.writes)
	w := appliedWrite{request: r, earliest: max(r.sent, t.writes[position-1].earliest)}
	for _, s := range r.steps {
		kind, text := nodeDataChanged, value(r.id)
		switch s.op {
		case jute.OpCreate:
			kind = nodeCreated
		case jute.OpDelete:
			kind, text = nodeDeleted, ""
		}
		t.values[s.path] = append(t.values[s.path], version{position, text})
		w.events = append(w.events, event{kind, s.path})
		dir := path.Dir(s.path)
		if names := t.names[dir]; names != nil && kind != nodeDataChanged {
			names[path.Base(s.path)] = true
			if kind == nodeDeleted {
				delete(names, path.Base(s.path))
			}
			listing := formatNames(slices.Collect(maps.Keys(names)))
			t.listings[dir] = append(t.listings[dir], version{position, listing})
			w.events = append(w.events, event{nodeChildrenChanged, dir})
		}
	}
	t.writes, t.positions[r] = append(t.writes, w), position
}

func formatNames(names []string) string {
	slices.Sort(names)
	return strings.Join(names, ",")
}

// limit returns the last position that can have existed at the given time.
func (t *timeline) limit(at time.Duration) int {
	return sort.Search(len(t.writes), func(p int) bool { return t.writes[p].earliest > at }) - 1
}

func (t *timeline) holds(o observation, position int) bool {
	current := versionAt(t.values[o.path], position)
	if current == "" || o.aspect == missing {
		return current == "" && o.aspect == missing
	}
	switch o.aspect {
	case data:
		return o.text == current
	case length:
		return o.text == strconv.Itoa(len(current))
	case children:
		return o.text == versionAt(t.listings[o.path], position)
	}
	return true
}

// explains reports whether the response to r can have been produced at the given position.
func (t *timeline) explains(r *request, position int) bool {
	if own, ok := t.positions[r]; ok && r.succeeded() {
		return position == own
	}
	return !slices.ContainsFunc(r.shown, func(o observation) bool { return !t.holds(o, position) })
}

// firstExplaining returns the first position from low to high that explains r, or -1.
func (t *timeline) firstExplaining(r *request, low, high int) int {
	for p := low; p <= high; p++ {
		if t.explains(r, p) {
			return p
		}
	}
	return -1
}

// happened reports whether a write after position low, up to high, causes one of the events.
func (t *timeline) happened(low, high int, events ...event) bool {
	for p := min(high, t.last()); p > low; p-- {
		for _, e := range events {
			if slices.Contains(t.writes[p].events, e) {
				return true
			}
		}
	}
	return false
}

// excerpt describes the writes around a position.
func (t *timeline) excerpt(position int) (lines []string) {
	for p := max(1, position-2); p <= min(t.last(), position+5); p++ {
		w := t.writes[p]
		lines = append(lines, fmt.Sprintf("position %d: #%d %v", p, w.id, w.steps))
	}
	return lines
}
