package rules_test

import (
	"errors"
	"fmt"

	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/tiers"
)

// This example validates documents locally. Use Set to have the cluster enforce the rule.
func ExampleCompile() {
	checker, err := rules.Compile("/config/limits", rules.Rule{
		Schema: []byte(`{"type": "object", "required": ["min", "max"]}`),
		Checks: []rules.Check{{CEL: "value.min <= value.max", Message: "min exceeds max"}},
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, doc := range []string{`{"min": 1, "max": 10}`, `{"min": 10, "max": 1}`} {
		err := checker.Check("/config/limits", []byte(doc))
		if invalid, ok := errors.AsType[*tiers.ValueError](err); ok {
			fmt.Println("rejected:", invalid.Reason)
		} else {
			fmt.Println("accepted")
		}
	}
	// Output:
	// accepted
	// rejected: min exceeds max
}
