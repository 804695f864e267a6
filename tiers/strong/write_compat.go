package strong

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// opsAtLevel returns ops without the fields that the oldest release at this feature level cannot
// decode. Without Inherit, a znode gets Op.ACL. Without AutoCreate, an operation that needs it
// fails with ErrNoNode. It does not modify ops.
func opsAtLevel(level Level, ops []tiers.Op) []tiers.Op {
	tooNew := func(o tiers.Op) bool {
		return o.AutoCreate.Levels != 0 || level < tree.Level3 && o.Inherit != tiers.InheritNone
	}
	if level >= tree.Level4 || !slices.ContainsFunc(ops, tooNew) {
		return ops
	}
	ops = slices.Clone(ops)
	for i := range ops {
		ops[i].AutoCreate = tiers.AutoCreate{}
		if level < tree.Level3 {
			ops[i].Inherit = tiers.InheritNone
		}
	}
	return ops
}
