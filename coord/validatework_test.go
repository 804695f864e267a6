package coord

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

func TestStoredRuleIsExemptFromRestrictionsOnNewRules(t *testing.T) {
	t.Parallel()
	n := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"})
	ready(t, n)
	awaitSettings(t, n)
	ctx, path := t.Context(), rulepath.Of("/app")
	const schema = `{"type":"array","items":{"$ref":"pool.json"}}`
	rule, text := rules.Rule{Schema: []byte(schema)}, []byte(`{"schema":`+schema+`}`)

	if _, err := n.Put(ctx, path, []byte(`{"format":"json"}`)); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Put(ctx, path, text); !errors.Is(err, tiers.ErrBadValue) {
		t.Errorf("Put of a changed rule = %v, want ErrBadValue", err)
	}
	if _, err := rules.Set(ctx, n, "/app", rule, rules.DryRun()); !strings.Contains(fmt.Sprint(err), "pool.json") {
		t.Errorf("a dry run of a changed rule = %v, want an error about pool.json", err)
	}

	// Store the rule as a member of release 0.8.0 would.
	store := tiers.Op{Kind: tiers.OpSetData, Path: path, Data: text, Version: tiers.AnyVersion}
	if _, err := n.member().validating.Tier.Submit(ctx, tiers.Txn{Ops: []tiers.Op{store}}).Wait(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := rules.Set(ctx, n, "/app", rule); err != nil {
		t.Errorf("Set of the stored rule: %v", err)
	}
	if _, err := n.Put(ctx, "/app", []byte("[[]]")); err != nil {
		t.Errorf("Put of a valid value: %v", err)
	}
	if _, err := n.Put(ctx, "/app", []byte("[1]")); !errors.Is(err, tiers.ErrBadValue) {
		t.Errorf("Put of an invalid value = %v, want ErrBadValue", err)
	}
}

func TestValuesOfTransactionShareWorkLimit(t *testing.T) {
	t.Parallel()
	n := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"})
	ready(t, n)
	awaitSettings(t, n)
	ctx := t.Context()
	// indexOf is charged for its worst case, so this check counts much work in little time.
	rule := `{"checks":[{"cel":"text.indexOf(text) == 0"}]}`
	if _, err := n.Put(ctx, rulepath.Of("/"), []byte(rule)); err != nil {
		t.Fatal(err)
	}
	var ops []tiers.Op
	for i := range 10 {
		value := []byte(strings.Repeat("a", 40_000))
		ops = append(ops, steps.CreateWithACL(fmt.Sprint("/value", i), value, tiers.OpenACL))
	}

	_, err := n.Tier().Submit(ctx, tiers.Txn{Ops: ops}).Wait(ctx)
	if !errors.Is(err, tiers.ErrBadValue) || !strings.Contains(err.Error(), "fewer values") {
		t.Errorf("Submit of all values = %v, want the transaction's work limit", err)
	}
	for _, half := range [][]tiers.Op{ops[:5], ops[5:]} {
		if _, err := n.Tier().Submit(ctx, tiers.Txn{Ops: half}).Wait(ctx); err != nil {
			t.Errorf("Submit of half the values: %v", err)
		}
	}
}
