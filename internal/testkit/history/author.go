package history

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// checkAuthors verifies that every change that was observed by a read, but acknowledged to no
// writer, can be attributed to an earlier transaction with an unknown outcome. This detects
// rejected transactions that had an effect, and spontaneous changes.
func (h *history) checkAuthors() error {
	for path, fs := range h.facts {
		if !h.isTracked(path) {
			continue
		}
		for i := range fs {
			f := &fs[i]
			if !f.inferred || h.authorOf(path, f) {
				continue
			}
			action := "created"
			if f.change == written {
				action = "written"
			}
			return h.violation("out of nothing", h.doneOf(f.op), ops(f.op),
				"%s was %s at %v (%.24q), but no transaction explains it", path, action, f.zxid,
				f.data)
		}
	}
	return nil
}

// isTracked reports whether a recorded transaction names the path. Other paths may predate the
// history or be modified by unrecorded clients.
func (h *history) isTracked(path string) bool { return h.named[path] || h.named[sequence(path)] }

// authorOf reports whether a transaction with an unknown outcome may have caused the change f.
func (h *history) authorOf(path string, f *fact) bool {
	matches := func(o *Op, path string) bool {
		for i := range o.txn.Ops {
			op := &o.txn.Ops[i]
			kind := op.Kind == tiers.OpCreate && f.change == created ||
				op.Kind == tiers.OpSetData && f.change == written
			if kind && op.Path == path && (!f.known || string(op.Data) == f.data) &&
				o.called.seq < h.doneOf(f.op).seq {
				return true
			}
		}
		return false
	}
	if slices.ContainsFunc(h.indeterminate[path], func(o *Op) bool { return matches(o, path) }) {
		return true
	}
	requested := sequence(path)
	return f.change == created &&
		slices.ContainsFunc(h.indeterminate[requested], func(o *Op) bool {
			return matches(o, requested)
		})
}
