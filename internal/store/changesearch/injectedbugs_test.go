//go:build long

package changesearch

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

func TestInjectedBugsAreDetectedByChangeConsumers(t *testing.T) {
	longtest.Require(t)
	for name, bug := range map[string]struct {
		flaw  tree.Flaw
		found string
	}{
		"the end of a session is not logged":         {tree.FlawUnloggedEnd, "missed commit"},
		"an eviction keeps a watched path's floor":   {tree.FlawPathFloor, "missed commit"},
		"a snapshot exchanges the states of changes": {tree.FlawSwappedStates, "wrong commit"},
	} {
		t.Run(name, func(t *testing.T) {
			tree.PlantInNewTrees(bug.flaw)
			defer tree.PlantInNewTrees(0)
			for seed := range uint64(6) {
				err := run(t, seed+1, new(longtest.Coverage))
				if err != nil && strings.Contains(err.Error(), bug.found) {
					t.Logf("seed %d finds the bug: %v", seed+1, err)
					return
				}
			}
			t.Errorf("no seed has reported %q", bug.found)
		})
	}
}
