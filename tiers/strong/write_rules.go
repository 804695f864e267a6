package strong

import (
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// Rule is a validation rule for znode data; see rulepath.Root.
type Rule = tree.Rule

// Rules returns the validation rules that apply to path according to the local tree, and a zxid.
// A caller that validates a write against them must set Txn.Checked to that zxid, so that the tree
// can detect outdated rules.
func (t *Tier) Rules(path string) (rules []Rule, at tiers.Zxid) {
	at = tiers.Zxid(t.zxid.load())
	if !t.tree.HasRules() {
		return nil, at
	}
	return t.tree.Rules(path)
}
