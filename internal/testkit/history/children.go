package history

import (
	"cmp"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// digits is the length of the number that a sequential create appends.
const digits = 10

// sequence strips the sequence number from path, giving the path that a sequential create would
// have requested.
func sequence(path string) string { return path[:max(0, len(path)-digits)] }

// children returns the known child paths of each path.
func (h *history) children() map[string][]string {
	of := make(map[string][]string)
	for path := range h.facts {
		if path != "/" {
			of[tiers.ParentPath(path)] = append(of[tiers.ParentPath(path)], path)
		}
	}
	return of
}

// mayHaveCreated reports whether a create with an unknown outcome, possibly a sequential one, may have
// created path.
func (h *history) mayHaveCreated(path string, before int64) bool {
	return h.mayHave(tiers.OpCreate, path, before) > 0 ||
		h.mayHave(tiers.OpCreate, sequence(path), before) > 0
}

// checkChildren verifies that every child list that a read returned contains exactly the znodes
// that existed at the read's zxid. It allows for ephemeral znodes that were deleted with their
// sessions.
func (h *history) checkChildren() error {
	family := h.children()
	for _, o := range h.ops {
		if o.query == nil || o.query.Want != tiers.WantChildren || o.outcome != OK {
			continue
		}
		names := slices.Sorted(slices.Values(o.view.Children))
		for _, path := range family[o.query.Path] {
			_, listed := slices.BinarySearch(names, path[strings.LastIndexByte(path, '/')+1:])
			f := h.at(path, o.zxid)
			if f == nil && h.facts[path][0].change != created {
				continue // the znode predates this history
			}
			exists := f != nil && f.change != deleted
			switch {
			case listed && !exists && !h.mayHaveCreated(path, o.done.seq):
				return h.violation("wrong list", o.done, ops(o),
					"the children of %s at zxid %v include %s, which did not exist", o.query.Path,
					o.zxid, path)
			case !listed && exists && h.mayHave(tiers.OpDelete, path, o.done.seq) == 0 &&
				(!h.ephemeral[path] || h.aliveAt(f.owner, o.zxid)):
				return h.violation("wrong list", o.done, ops(f.op, o),
					"the children of %s at zxid %v omit %s, which has existed since zxid %v",
					o.query.Path,
					o.zxid, path, f.zxid)
			}
		}
	}
	return nil
}

// aliveAt reports whether the session was certainly alive at zxid z, because it committed a
// transaction then or later.
func (h *history) aliveAt(id tiers.SessionID, z tiers.Zxid) bool {
	return id != 0 && h.alive[id] >= z
}

// checkEphemerals verifies that an ephemeral znode exists while its session is known to be alive,
// and does not exist after the session was closed.
func (h *history) checkEphemerals() error {
	closed := make(map[tiers.SessionID]tiers.Zxid)
	for _, o := range h.ops {
		if o.txn == nil || o.outcome != OK || o.txn.Session == 0 {
			continue
		}
		closes := func(op tiers.Op) bool { return op.Kind == tiers.OpCloseSession }
		if slices.ContainsFunc(o.txn.Ops, closes) {
			closed[o.txn.Session] = o.zxid
		} else {
			h.alive[o.txn.Session] = max(h.alive[o.txn.Session], o.zxid)
		}
	}
	for _, o := range h.ops {
		if o.query == nil || o.query.Want > tiers.WantACL || o.zxid == 0 {
			continue
		}
		path := o.query.Path
		switch owner := o.view.Stat.EphemeralOwner; {
		case o.outcome == OK && owner != 0:
			if end := closed[owner]; end > 0 && o.zxid >= end {
				return h.violation("outlived its session", o.done, ops(o),
					"ephemeral znode %s exists at zxid %v, but its session %v was closed at zxid %v",
					path, o.zxid,
					owner, end)
			}
		case o.outcome == Failed:
			f := h.at(path, o.zxid)
			if f != nil && f.change != deleted && h.aliveAt(f.owner, o.zxid) &&
				h.mayHave(tiers.OpDelete, path, o.done.seq) == 0 {
				return h.violation("lost ephemeral", o.done, ops(f.op, o),
					"ephemeral znode %s is missing at zxid %v, but its session %v was still alive",
					path, o.zxid, f.owner)
			}
		}
	}
	return nil
}

// checkSequences verifies that the sequence numbers below a parent increase in zxid order.
func (h *history) checkSequences() error {
	type child struct {
		number string // fixed width, so it compares as a string
		step   int
		op     *Op
	}
	of := make(map[string][]child)
	for _, o := range h.ops {
		if o.txn == nil || o.outcome != OK {
			continue
		}
		for i := range o.txn.Ops {
			if op := &o.txn.Ops[i]; op.Kind == tiers.OpCreate && op.Mode.IsSequential() {
				path := o.results[i].Path
				if len(path) != len(op.Path)+digits || !strings.HasPrefix(path, op.Path) {
					return h.violation("sequence", o.done, ops(o),
						"a sequential create of %s returned the invalid name %s", op.Path, path)
				}
				of[tiers.ParentPath(path)] = append(of[tiers.ParentPath(path)],
					child{path[len(path)-digits:], i, o})
			}
		}
	}
	for path, cs := range of {
		slices.SortFunc(cs, func(a, b child) int {
			return cmp.Or(cmp.Compare(a.op.zxid, b.op.zxid), a.step-b.step)
		})
		for i := 1; i < len(cs); i++ {
			if a, b := cs[i-1], cs[i]; b.number <= a.number &&
				!h.mayBeRecreated(path, a.op.zxid, b.op.zxid) {
				return h.violation("sequence", b.op.done, ops(a.op, b.op),
					"under %s, sequence number %s was assigned at zxid %v, but %s was already assigned at zxid %v",
					path, b.number,
					b.op.zxid, a.number, a.op.zxid)
			}
		}
	}
	return nil
}

// mayBeRecreated reports whether path may have been deleted and recreated between two zxids, which
// would restart its sequence numbers.
func (h *history) mayBeRecreated(path string, from, to tiers.Zxid) bool {
	if h.mayHave(tiers.OpDelete, path, never) > 0 {
		return true
	}
	return slices.ContainsFunc(h.facts[path],
		func(f fact) bool { return f.change != written && f.zxid > from && f.zxid <= to })
}
