package history

import (
	"errors"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// checkResults verifies that every read result and every failed transaction is consistent with the
// known changes up to its zxid.
func (h *history) checkResults() error {
	for _, o := range h.ops {
		var err error
		switch {
		case o.zxid == 0:
		case o.query != nil && o.outcome == OK && o.query.Want <= tiers.WantACL:
			err = h.checkView(o, o.query.Path, o.zxid, &o.view.Stat, o.view.Data,
				o.query.Want == tiers.WantData)
		case o.query != nil && o.outcome == Failed && errors.Is(o.err, tiers.ErrNoNode):
			err = h.checkMissing(o, o.query.Path, o.zxid)
		case o.txn != nil && o.outcome == Failed && len(o.txn.Ops) == 1:
			err = h.checkRefusal(o, &o.txn.Ops[0])
		case o.txn != nil && o.outcome == OK:
			err = h.checkConditions(o)
		}
		if err != nil {
			return err
		}
	}
	if h.options.Final == nil {
		return nil
	}
	for path, z := range h.options.Final {
		if err := h.checkView(nil, path, h.options.FinalZxid, &z.Stat, z.Data, true); err != nil {
			return err
		}
	}
	for path := range h.facts {
		if _, exists := h.options.Final[path]; !exists {
			if err := h.checkMissing(nil, path, h.options.FinalZxid); err != nil {
				return err
			}
		}
	}
	return nil
}

func describeSource(o *Op) string {
	if o == nil {
		return "the final tree shows"
	}
	return "a read shows"
}

func (h *history) doneOf(o *Op) stamp {
	if o == nil {
		return h.end
	}
	return o.done
}

func (h *history) checkView(
	o *Op, path string, z tiers.Zxid, stat *tiers.Stat, data []byte, known bool,
) error {
	if path == "/" || strings.HasPrefix(path, "/zookeeper") {
		return nil
	}
	f := h.at(path, z)
	switch {
	case stat.Mzxid > z || stat.Czxid > z:
		return h.violation("commit order", h.doneOf(o), ops(o),
			"%s %s with zxid %v, which is later than the read's zxid %v",
			describeSource(o), path, stat.Mzxid, z)
	case f == nil || f.zxid != stat.Mzxid || f.change == deleted:
		var zxid tiers.Zxid
		var by *Op
		if f != nil {
			zxid, by = f.zxid, f.op
		}
		return h.violation("stale or lost", h.doneOf(o), ops(by, o),
			"%s %s with mzxid %v at zxid %v, but its last change had zxid %v",
			describeSource(o), path,
			stat.Mzxid,
			z, zxid)
	case f.version != stat.Version || f.czxid != stat.Czxid ||
		known && f.known && f.data != string(data):
		return h.violation("commit order", h.doneOf(o), ops(f.op, o),
			"%s %s with data %.24q and version %d, but zxid %v wrote data %.24q and version %d",
			describeSource(o), path, data,
			stat.Version,
			f.zxid, f.data, f.version)
	}
	return nil
}

func (h *history) checkMissing(o *Op, path string, z tiers.Zxid) error {
	f := h.at(path, z)
	if f == nil || f.change == deleted || h.ephemeral[path] ||
		h.mayHave(tiers.OpDelete, path, h.doneOf(o).seq) > 0 {
		return nil
	}
	return h.violation("stale or lost", h.doneOf(o), ops(f.op, o),
		"%s %s as missing at zxid %v, but it has existed since zxid %v",
		describeSource(o), path, z, f.zxid)
}

func (h *history) checkRefusal(o *Op, op *tiers.Op) error {
	f := h.at(op.Path, o.zxid)
	exists := f != nil && f.change != deleted
	before := o.done.seq
	switch {
	case op.Kind == tiers.OpCreate && op.Mode.IsSequential() || h.ephemeral[op.Path]:
		return nil
	case errors.Is(o.err, tiers.ErrNodeExists) && op.Kind == tiers.OpCreate && !exists &&
		h.mayHave(tiers.OpCreate, op.Path, before) == 0:
		return h.violation("wrong refusal", o.done, ops(o),
			"ErrNodeExists for %s, which did not exist at %v", op.Path,
			o.zxid)
	case errors.Is(o.err, tiers.ErrNoNode) && op.Kind != tiers.OpCreate:
		return h.checkMissing(o, op.Path, o.zxid)
	case errors.Is(o.err, tiers.ErrBadVersion) && exists &&
		(op.Kind == tiers.OpSetData || op.Kind == tiers.OpDelete) &&
		versionMatches(op.Version, f.version) &&
		h.mayHave(tiers.OpSetData, op.Path, before) == 0 &&
		h.mayHave(tiers.OpDelete, op.Path, before) == 0:
		return h.violation("wrong refusal", o.done, ops(f.op, o),
			"ErrBadVersion for %s, which had version %d at %v", op.Path, op.Version, o.zxid)
	}
	return nil
}

// checkConditions verifies that the check operations of an applied transaction held in the state
// just before it.
func (h *history) checkConditions(o *Op) error {
	for i := range o.txn.Ops {
		op := &o.txn.Ops[i]
		same := func(other tiers.Op) bool { return other.Path == op.Path }
		if op.Kind != tiers.OpCheck || h.ephemeral[op.Path] ||
			slices.ContainsFunc(o.txn.Ops[:i], same) {
			continue
		}
		f := h.at(op.Path, o.zxid-1)
		switch {
		case len(h.indeterminate[op.Path]) > 0:
		case f == nil || f.change == deleted, !versionMatches(op.Version, f.version):
			return h.violation("wrong check", o.done, ops(o),
				"a transaction applied at %v, although %s did not have version %d", o.zxid, op.Path,
				op.Version)
		}
	}
	return nil
}
