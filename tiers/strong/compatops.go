package strong

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// withoutInherit returns ops with the Inherit fields cleared below feature level 3, because release
// 0.3.0 cannot decode them. The znodes then get Op.ACL.
func withoutInherit(level Level, ops []tiers.Op) []tiers.Op {
	inherits := func(o tiers.Op) bool { return o.Inherit != tiers.InheritNone }
	if level >= tree.Level3 || !slices.ContainsFunc(ops, inherits) {
		return ops
	}
	ops = slices.Clone(ops)
	for i := range ops {
		ops[i].Inherit = tiers.InheritNone
	}
	return ops
}
