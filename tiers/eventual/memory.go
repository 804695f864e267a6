package eventual

import (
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
	return t.cfg.Memory.Admit(growth, ephemeral && len(op.Data) <= smallData)
}
