package coord

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/tiers"
)

// checkControlData validates the data of a write below tiers.OwnPath. The replicated tree decides
// whether the caller may make the write.
func (c *validatingTier) checkControlData(op *tiers.Op) error {
	if prefix, ok := tiers.RulePrefix(op.Path); ok {
		return c.checkRule(prefix, op.Data)
	}
	if op.Path == stage.PlanPath && len(op.Data) > 0 {
		// One mistyped entry would make the plan unreadable for all staged releases.
		if err := json.Unmarshal(op.Data, new(stage.Plan)); err != nil {
			return valueError(fmt.Errorf("invalid rollout plan: %w", err))
		}
	}
	target, ok := stagedTarget(op.Path)
	if !ok {
		return nil
	}
	// Canaries use a staged value before it is promoted, so validate it as a write to its target.
	write := tiers.Op{Kind: tiers.OpSetData, Path: target, Data: op.Data}
	if _, err := c.strong.ReadLocal(tiers.Query{
		Path: target, Want: tiers.WantStat, Caller: []tiers.Identity{{Scheme: "super"}},
	}); err != nil {
		write.Kind = tiers.OpCreate
	}
	_, err := c.validate(&write)
	return err
}

// stagedTarget is the inverse of stage.ValuePath: it returns the path that a value is staged for.
func stagedTarget(path string) (string, bool) {
	rest, ok := strings.CutPrefix(path, stage.ValuesPath+"/")
	if !ok {
		return "", false
	}
	_, name, _ := strings.Cut(rest, "/")
	target, err := url.PathUnescape(name)
	return target, err == nil && tiers.ValidPath(target) && !tiers.AtOrBelow(target, tiers.OwnPath)
}
