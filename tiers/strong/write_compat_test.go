package strong

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Release 0.4.0 cannot decode a log entry with AutoCreate.
func TestAutoCreateIsLoggedOnlyFromFeatureLevel4(t *testing.T) {
	ops := []tiers.Op{{Kind: tiers.OpCreate, AutoCreate: tiers.AutoCreate{Levels: 1}}}
	for level := tree.FirstLevel; level <= NewestLevel; level++ {
		if got := opsAtLevel(level, ops)[0].AutoCreate.Levels > 0; got != (level >= tree.Level4) {
			t.Errorf("AutoCreate is kept at level %d = %v, want %v", level, got, !got)
		}
	}
}
