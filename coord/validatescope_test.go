package coord

import (
	"testing"

	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

func TestNodeReportsWhichWritesItValidates(t *testing.T) {
	t.Parallel()
	n := openNode(t, Config{
		Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		CheckValues: map[string]func(string, []byte) error{
			"/custom": func(string, []byte) error { return nil },
		},
	})
	ready(t, n)
	awaitSettings(t, n)
	if _, err := rules.Set(t.Context(), n, "/ruled", rules.Rule{Format: "json"}); err != nil {
		t.Fatal(err)
	}
	set := func(path string) tiers.Op { return tiers.Op{Kind: tiers.OpSetData, Path: path} }
	for name, c := range map[string]struct {
		op   tiers.Op
		want bool
	}{
		"rule":                  {set("/ruled/a"), true},
		"custom check":          {tiers.Op{Kind: tiers.OpCreate, Path: "/custom", Data: []byte("1")}, true},
		"compilation":           {set(rulepath.Of("/new")), true},
		"rollout plan":          {set(stage.PlanPath), true},
		"staged with a rule":    {set(stage.ValuePath("r", "/ruled/a")), true},
		"staged without a rule": {set(stage.ValuePath("r", "/plain")), false},
		"other internal znode":  {set(tiers.OwnPath + "/a"), false},
		"no rule":               {set("/plain"), false},
		"create without data":   {tiers.Op{Kind: tiers.OpCreate, Path: "/ruled/a"}, false},
		"deletion of a rule":    {tiers.Op{Kind: tiers.OpDelete, Path: rulepath.Of("/ruled")}, false},
	} {
		ops := []tiers.Op{set("/plain"), c.op}
		if got := turns.Of(tally.Below(n.Tier())).Validates(ops); got != c.want {
			t.Errorf("%s: Validates = %v, want %v", name, got, c.want)
		}
	}
}
