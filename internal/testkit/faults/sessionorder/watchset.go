package sessionorder

import (
	"maps"
	"path"

	"github.com/strata-coord/strata/internal/jute"
)

// watchKind names one of the five lists of a setWatches2 request.
type watchKind string

const (
	dataWatch       watchKind = "data"
	existWatch      watchKind = "exist" // set on a missing znode
	childWatch      watchKind = "child"
	persistentWatch watchKind = "persistent"
	recursiveWatch  watchKind = "recursive"
)

type watch struct {
	kind watchKind
	path string
}

func (w watch) String() string { return string(w.kind) + ":" + w.path }

func (w watch) oneShot() bool { return w.kind != persistentWatch && w.kind != recursiveWatch }

// oneShotWatch returns the one-shot watch that the event fires.
func (e event) oneShotWatch() watch {
	switch e.kind {
	case nodeCreated:
		return watch{existWatch, e.path}
	case nodeChildrenChanged:
		return watch{childWatch, e.path}
	}
	return watch{dataWatch, e.path}
}

// watchSet holds the watches that a client library considers set. It depends only on the sequence
// of responses and events.
type watchSet map[watch]bool

// covers reports whether the server must send e when its change happens. Groups are one level
// deep, so a recursive watch is on the znode or on its parent.
func (s watchSet) covers(e event) bool {
	return s[e.oneShotWatch()] || s[watch{persistentWatch, e.path}] ||
		e.kind != nodeChildrenChanged &&
			(s[watch{recursiveWatch, e.path}] || s[watch{recursiveWatch, path.Dir(e.path)}])
}

// update applies a response or event, except the response to setWatches.
func (s watchSet) update(m message) {
	r := m.request
	switch {
	case r == nil:
		delete(s, m.event.oneShotWatch())
	case len(r.watches) == 0 || r.op == jute.OpSetWatches2:
	case r.op == jute.OpRemoveWatches:
		maps.DeleteFunc(s, func(w watch, _ bool) bool { return w.path == r.watches[0].path })
	case r.succeeded():
		s[r.watches[0]] = true
	case r.op == jute.OpExists && r.code == jute.CodeNoNode:
		s[watch{existWatch, r.watches[0].path}] = true
	}
}
