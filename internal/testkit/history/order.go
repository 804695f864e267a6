package history

import (
	"cmp"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// change is the kind of change that a fact describes.
type change uint8

const (
	created change = iota + 1
	written
	deleted
)

// fact is a known change to a znode, taken from the result of its transaction or, if that was lost,
// inferred from a read.
type fact struct {
	change
	zxid     tiers.Zxid
	step     int        // index of the operation within its transaction
	czxid    tiers.Zxid // creation zxid; unset for a deletion
	version  int32      // the new version; for a deletion, the expected version
	data     string
	known    bool // data is valid
	op       *Op  // the call that revealed the change; nil for Options.Final
	inferred bool // inferred from a read rather than from its transaction
	owner    tiers.SessionID
}

// checkCommitOrder verifies that zxids form one total order of transactions that agrees with real
// time, and that every result is consistent with that order. It requires all writers of the tracked
// znodes to be recorded.
func (h *history) checkCommitOrder() error {
	for _, check := range []func() error{
		h.checkZxids, h.collectTxns, h.collectReads, h.checkOnce, h.checkAuthors, h.checkChains,
		h.checkResults, h.checkEphemerals, h.checkChildren, h.checkSequences,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// checkZxids verifies that no two transactions share a zxid, and that a call that starts after
// another has completed does not get a lower zxid.
func (h *history) checkZxids() error {
	txns := make(map[tiers.Zxid]*Op)
	completed := make([]*Op, 0, len(h.ops))
	for _, o := range h.ops {
		if o.outcome == OK && o.txn != nil && len(o.txn.Ops) > 0 {
			if other := txns[o.zxid]; other != nil {
				return h.violation("zxid reuse", o.done, ops(other, o),
					"two transactions have the same zxid %v",
					o.zxid)
			}
			txns[o.zxid] = o
		}
		if (o.outcome == OK || o.outcome == Failed) && o.zxid > 0 {
			completed = append(completed, o)
		}
	}
	slices.SortFunc(completed, func(a, b *Op) int { return cmp.Compare(a.done.seq, b.done.seq) })
	var newest *Op // the completed call with the highest zxid
	i := 0
	for _, o := range h.ops {
		for ; i < len(completed) && completed[i].done.seq < o.called.seq; i++ {
			a := completed[i]
			// State seen by a local read or a failed transaction was committed too, so a later
			// linearizable read must also reflect it.
			if newest == nil || a.zxid > newest.zxid {
				newest = a
			}
		}
		if newest == nil || o.zxid == 0 || o.local ||
			o.outcome != OK && !(o.outcome == Failed && o.query != nil) {
			continue
		}
		if o.zxid < newest.zxid || o.txn != nil && o.zxid == newest.zxid {
			description := "a linearizable read returned zxid"
			if o.txn != nil {
				description = "a transaction was applied at zxid"
			}
			return h.violation("real-time order", o.done, ops(newest, o),
				"%s %v, but an operation with zxid %v had completed before it started",
				description, o.zxid, newest.zxid)
		}
	}
	return nil
}

// markIndeterminate records that the transaction o has an unknown outcome and may change its paths.
func (h *history) markIndeterminate(o *Op) {
	for i := range o.txn.Ops {
		op := &o.txn.Ops[i]
		h.indeterminate[op.Path] = append(h.indeterminate[op.Path], o)
	}
}

// mayHave counts the operations of the given kind on path that have an unknown outcome and were
// called before the given point in the history.
func (h *history) mayHave(kind tiers.OpKind, path string, before int64) (n int) {
	for _, o := range h.indeterminate[path] {
		for i := range o.txn.Ops {
			if op := &o.txn.Ops[i]; op.Kind == kind && op.Path == path && o.called.seq < before {
				n++
			}
		}
	}
	return n
}

func (h *history) collectTxns() error {
	for _, o := range h.ops {
		if o.txn == nil {
			continue
		}
		for i := range o.txn.Ops {
			op := &o.txn.Ops[i]
			if op.Path != "" { // session operations have no path
				h.named[op.Path] = true
			}
			if op.Kind == tiers.OpCreate && op.Mode != tiers.Persistent &&
				op.Mode != tiers.PersistentSequential {
				h.ephemeral[op.Path] = true
			}
		}
		switch o.outcome {
		case Unknown, Open:
			h.markIndeterminate(o)
			continue
		case OK:
		default:
			continue
		}
		for i := range o.txn.Ops {
			op, result := &o.txn.Ops[i], o.results[i]
			f := fact{
				zxid:    o.zxid,
				step:    i,
				czxid:   result.Stat.Czxid,
				version: result.Stat.Version,
				op:      o,
				data:    string(op.Data),
				known:   true,
			}
			path := op.Path
			switch op.Kind {
			case tiers.OpCreate:
				f.change, path = created, result.Path
				if op.Mode == tiers.Ephemeral || op.Mode == tiers.EphemeralSequential {
					f.owner = o.txn.Session
				}
				if op.Mode != tiers.Persistent && op.Mode != tiers.PersistentSequential {
					h.ephemeral[path] = true
				}
				if result.Stat.Czxid != o.zxid || result.Stat.Version != 0 {
					return h.violation("wrong stat", o.done, ops(o),
						"the create of %s at zxid %v returned czxid %v and version %d",
						path, o.zxid,
						result.Stat.Czxid, result.Stat.Version)
				}
			case tiers.OpSetData:
				f.change = written
				if result.Stat.Mzxid != o.zxid ||
					op.Version != tiers.AnyVersion && result.Stat.Version != op.Version+1 {
					return h.violation("wrong stat", o.done, ops(o),
						"the write to %s at zxid %v returned mzxid %v and version %d", path, o.zxid,
						result.Stat.Mzxid, result.Stat.Version)
				}
			case tiers.OpDelete:
				f.change, f.known, f.version = deleted, false, op.Version
			default:
				continue
			}
			h.facts[path] = append(h.facts[path], f)
		}
	}
	h.sortFacts()
	return nil
}

func (h *history) sortFacts() {
	for _, fs := range h.facts {
		for i := range fs {
			h.newest = max(h.newest, fs[i].zxid)
		}
		slices.SortFunc(fs, func(a, b fact) int {
			return cmp.Or(cmp.Compare(a.zxid, b.zxid), cmp.Compare(a.step, b.step))
		})
	}
}

// at returns the last known change to path at or before zxid z, or nil if there is none.
func (h *history) at(path string, z tiers.Zxid) *fact {
	fs := h.facts[path]
	i, _ := slices.BinarySearchFunc(fs, z, func(f fact, z tiers.Zxid) int {
		if f.zxid <= z {
			return -1
		}
		return 1
	})
	if i == 0 {
		return nil
	}
	return &fs[i-1]
}

// firstChange returns the zxid of the first known change to path after z, or 0 if there is none.
func (h *history) firstChange(path string, z tiers.Zxid) tiers.Zxid {
	for _, f := range h.facts[path] {
		if f.zxid > z {
			return f.zxid
		}
	}
	return 0
}

// collectReads adds the changes that only reads have revealed, which are the effects of
// transactions whose results were lost.
func (h *history) collectReads() error {
	type key struct {
		path string
		zxid tiers.Zxid
	}
	have := make(map[key]bool)
	for path, fs := range h.facts {
		for _, f := range fs {
			have[key{path, f.zxid}] = true
		}
	}
	learn := func(o *Op, path string, stat tiers.Stat, data []byte, known bool) {
		if k := (key{path, stat.Czxid}); !have[k] && stat.Czxid > 0 {
			have[k] = true
			h.facts[path] = append(h.facts[path], fact{
				change: created, zxid: stat.Czxid, czxid: stat.Czxid, op: o, inferred: true,
				owner: stat.EphemeralOwner, data: string(data),
				known: known && stat.Mzxid == stat.Czxid,
			})
		}
		if k := (key{path, stat.Mzxid}); !have[k] && stat.Mzxid > 0 {
			have[k] = true
			h.facts[path] = append(h.facts[path], fact{
				change: written, zxid: stat.Mzxid, czxid: stat.Czxid, version: stat.Version, op: o,
				inferred: true, owner: stat.EphemeralOwner, data: string(data), known: known,
			})
		}
		if stat.EphemeralOwner != 0 {
			h.ephemeral[path] = true
		}
	}
	for _, o := range h.ops {
		if o.txn != nil && o.outcome == OK { // a setData result reveals the znode's creation zxid
			for i := range o.txn.Ops {
				if o.txn.Ops[i].Kind == tiers.OpSetData {
					of := &o.results[i].Stat
					creation := tiers.Stat{Czxid: of.Czxid, EphemeralOwner: of.EphemeralOwner}
					learn(o, o.txn.Ops[i].Path, creation, nil, false)
				}
			}
		}
		if o.query != nil && o.outcome == OK && o.query.Want <= tiers.WantACL {
			learn(o, o.query.Path, o.view.Stat, o.view.Data, o.query.Want == tiers.WantData)
		}
	}
	for path, z := range h.options.Final {
		learn(nil, path, z.Stat, z.Data, true)
	}
	h.sortFacts()
	return nil
}

// checkChains verifies that consecutive known changes to each znode are consistent with each other,
// for example that its version increases correctly.
func (h *history) checkChains() error {
	for path, fs := range h.facts {
		if !h.isTracked(path) {
			continue
		}
		var last *fact
		spare := h.mayHave(tiers.OpSetData, path, never)
		for i := range fs {
			f := &fs[i]
			when := h.end
			if f.op != nil {
				when = f.op.done
			}
			exists := last != nil && last.change != deleted
			switch {
			case f.change == created && exists && !h.ephemeral[path] &&
				h.mayHave(tiers.OpDelete, path, never) == 0:
				return h.violation("commit order", when, ops(last.op, f.op),
					"%s was created at zxid %v, but had existed since zxid %v",
					path, f.zxid, last.czxid)
			case f.change == deleted && last != nil && !exists &&
				h.mayHave(tiers.OpCreate, path, never) == 0:
				return h.violation("commit order", when, ops(last.op, f.op),
					"%s was deleted at zxid %v, but had already been deleted at zxid %v",
					path, f.zxid, last.zxid)
			case f.change == written && last != nil && !exists:
				return h.violation("commit order", when, ops(last.op, f.op),
					"%s was written at zxid %v, but had been deleted at zxid %v",
					path, f.zxid, last.zxid)
			case f.change == deleted && exists && f.version != tiers.AnyVersion &&
				(f.version < last.version || int(f.version-last.version) > spare) &&
				!h.ephemeral[path] && h.mayHave(tiers.OpDelete, path, never) == 0:
				return h.violation("commit order", when, ops(last.op, f.op),
					"a delete of %s that expected version %d succeeded at zxid %v, but the version was %d",
					path, f.version,
					f.zxid, last.version)
			case f.change == written && exists && last.czxid == f.czxid:
				missing := int(f.version - last.version - 1)
				spare -= missing
				if f.inferred {
					spare-- // this write is itself one of those with an unknown outcome
				}
				if missing < 0 || spare < 0 {
					return h.violation("lost or repeated write", when, ops(last.op, f.op),
						"%s has version %d at zxid %v, which does not follow version %d at zxid %v",
						path, f.version,
						f.zxid, last.version, last.zxid)
				}
			case f.change == written && exists && !h.ephemeral[path] &&
				h.mayHave(tiers.OpDelete, path, never) == 0:
				return h.violation("commit order", when, ops(last.op, f.op),
					"%s was created at zxid %v, but the write at zxid %v reports czxid %v",
					path, last.czxid,
					f.zxid, f.czxid)
			}
			last = f
		}
	}
	return nil
}

func ops(os ...*Op) (known []*Op) {
	for _, o := range os {
		if o != nil {
			known = append(known, o)
		}
	}
	return known
}

// checkOnce verifies that no transaction was applied twice, by checking that its data appears in
// only one place.
func (h *history) checkOnce() error {
	if !h.options.UniqueData {
		return nil
	}
	type place struct {
		path string
		f    *fact
	}
	at := make(map[string]place)
	for path, fs := range h.facts {
		for i := range fs {
			f := &fs[i]
			if !f.known || f.data == "" {
				continue
			}
			if other, twice := at[f.data]; twice && (other.path != path || other.f.zxid != f.zxid) {
				return h.violation("applied twice", h.doneOf(f.op), ops(other.f.op, f.op),
					"the unique value %.24q was written both to %s at zxid %v and to %s at zxid %v",
					f.data, other.path,
					other.f.zxid, path, f.zxid)
			}
			at[f.data] = place{path, f}
		}
	}
	return nil
}
