package coord

import (
	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/tiers"
)

// validates reports whether Submit would parse or check the value that op writes. It must cover all
// slow cases of validate, because the servers submit other writes on the goroutines that read
// heartbeats.
func (c *validatingTier) validates(op *tiers.Op) bool {
	if op.Kind != tiers.OpSetData && op.Kind != tiers.OpCreate {
		return false
	}
	if !tiers.AtOrBelow(op.Path, tiers.OwnPath) {
		return (op.Kind == tiers.OpSetData || len(op.Data) > 0) && c.hasChecks(op.Path)
	}
	if target, ok := stagedTarget(op.Path); ok {
		return c.hasChecks(target)
	}
	_, isRule := rulepath.Prefix(op.Path)
	return isRule || op.Path == stage.PlanPath
}

// hasChecks reports whether a validation rule or a function of Config.CheckValues applies to path.
func (c *validatingTier) hasChecks(path string) bool {
	found, _ := c.strong.Rules(path)
	return len(c.applicableRules(found, path)) > 0 || len(c.customChecksFor(path)) > 0
}
