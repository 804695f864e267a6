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
// the tombstones that are held for an absent member. This tier therefore leaves as much of the
// budget unused as they take, up to an eighth, so that they cannot stop writes on other routes. The
// caller must hold t.view.mu.
func (t *Tier) admit(growth int64, urgent bool) error {
	budget, tombstones := t.cfg.Memory, int64(t.view.records.Tombstones())
	reserve := min(tombstones*new(crdt.Record).Footprint(), budget.Cap().Bytes/8)
	if growth <= 0 || reserve == 0 {
		return budget.Admit(growth, urgent)
	}
	absent := t.membership().absent
	if absent == "" {
		return budget.Admit(growth, urgent)
	}
	if err := budget.Admit(growth+reserve, urgent); err != nil {
		return fmt.Errorf("%w; to free up to %d tombstones, start or remove member %s",
			err, tombstones, absent)
	}
	return nil
}
