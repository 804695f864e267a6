package eventual

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// checkMemory returns an error if op adds data that does not fit in the memory budget. Records from
// other members are always merged, so replicas still converge. The caller must hold t.view.mu.
func (t *Tier) checkMemory(op *tiers.Op) error {
	next := crdt.Record{Path: op.Path, Data: op.Data, ACL: op.ACL, Origin: t.origin}
	old, ephemeral := t.view.records.Get(op.Path), op.Mode.IsEphemeral()
	var growth int64
	switch {
	case op.Kind == tiers.OpDelete:
	case op.Kind == tiers.OpCreate:
		if op.Mode.IsSequential() || t.view.znodes[op.Path] == nil {
			growth = next.Footprint()
		}
	case old == nil || old.Deleted:
		growth = next.Footprint()
	case op.Kind == tiers.OpSetData:
		growth, ephemeral = int64(len(op.Data)-len(old.Data)), old.Session != 0
	default:
		next.Data = old.Data
		growth = next.Footprint() - old.Footprint()
	}
	return t.admit(growth, ephemeral && len(op.Data) <= smallData)
}

// admit applies the memory budget to a write that adds growth bytes. Deleting znodes does not free
// the memory that is retained for deleted ones: their tombstones, and the child list change
// counters of deleted parents. This tier therefore leaves as much of the budget unused as they
// take, up to an eighth, so that they cannot stop writes on other routes. The caller must hold
// t.view.mu.
func (t *Tier) admit(growth int64, urgent bool) error {
	if growth <= 0 {
		return nil
	}
	v, budget := t.view, t.cfg.Memory
	retained, capacity := v.records.Footprint()-v.totals.footprint, budget.Cap().Bytes
	err := budget.Admit(growth+min(retained, capacity/8), urgent)
	if err == nil {
		return nil
	}
	if absent, n := t.membership().absent, v.records.Tombstones(); absent != "" && n > 0 {
		return fmt.Errorf("%w; to free up to %d tombstones, start or remove member %s", err, n, absent)
	}
	if retained < capacity/100 { // too little to be the cause
		return err
	}
	return fmt.Errorf("%w; deleted znodes of eventual routes take %.1f MiB, and a deleted parent is retained for %v",
		err, float64(retained)/(1<<20), t.cfg.TombstoneAge)
}
