package eventual

import (
	"iter"

	"github.com/strata-coord/strata/internal/store/crdt"
)

// owned indexes the paths of live ephemeral znodes by session. Most sessions own exactly one znode,
// so that case is stored without a per-session map.
type owned struct {
	one  map[int64]*crdt.Record        // sessions that own a single znode
	many map[int64]map[string]struct{} // sessions that have owned several znodes at the same time
}

func newOwned() owned {
	return owned{one: make(map[int64]*crdt.Record), many: make(map[int64]map[string]struct{})}
}

// add indexes the path of an ephemeral record under its session.
func (o *owned) add(r *crdt.Record) {
	many, one := o.many[r.Session], o.one[r.Session]
	switch {
	case many != nil:
		many[r.Path] = struct{}{}
	case one == nil || one.Path == r.Path:
		o.one[r.Session] = r
	default:
		o.many[r.Session] = map[string]struct{}{one.Path: {}, r.Path: {}}
		delete(o.one, r.Session)
	}
}

// remove deletes the path of an ephemeral record from its session's index.
func (o *owned) remove(r *crdt.Record) {
	if one := o.one[r.Session]; one != nil && one.Path == r.Path {
		delete(o.one, r.Session)
		return
	}
	many := o.many[r.Session]
	delete(many, r.Path)
	if len(many) == 0 {
		delete(o.many, r.Session)
	}
}

// len returns the number of sessions that own ephemeral znodes.
func (o *owned) len() int { return len(o.one) + len(o.many) }

// by iterates over the paths that a session owns, in unspecified order.
func (o *owned) by(session int64) iter.Seq[string] {
	return func(yield func(string) bool) {
		if r := o.one[session]; r != nil {
			yield(r.Path)
			return
		}
		for path := range o.many[session] {
			if !yield(path) {
				return
			}
		}
	}
}

// sessions iterates over the sessions that own ephemeral znodes, in unspecified order.
func (o *owned) sessions() iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for id := range o.one {
			if !yield(id) {
				return
			}
		}
		for id := range o.many {
			if !yield(id) {
				return
			}
		}
	}
}
