package rules

import (
	"errors"
	"fmt"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/ext"

	"github.com/strata-coord/strata/tiers"
)

// condition is a Check that is ready for use.
type condition struct {
	Check
	program  cel.Program
	document bool            // it uses value
	words    map[string]bool // see celGuard
}

const (
	// mostCost bounds the checks of a value, in CEL's units: about a tenth of a second.
	mostCost = 1_000_000
	// mostMemory bounds what they make, in elements and characters.
	mostMemory = 16 << 20
	maxCheck   = 4 << 10 // characters of an expression
	maxPattern = 1000    // instructions of a regular expression
)

func compileCheck(x Check) (*condition, error) {
	env, err := cel.NewEnv(
		cel.Variable("value", cel.DynType),
		cel.Variable("text", cel.StringType),
		cel.Variable("path", cel.StringType),
		cel.CrossTypeNumericComparisons(true),
		cel.OptionalTypes(),
		cel.ParserExpressionSizeLimit(maxCheck),
		cel.RegexProgramSizeLimit(maxPattern),
		ext.Strings(), ext.Math(), ext.Lists(), ext.Sets(),
	)
	if err != nil {
		return nil, err
	}
	ast, issues := env.Compile(x.CEL)
	if issues.Err() != nil {
		first := issues.Errors()[0]
		return nil, fmt.Errorf("column %d: %s", first.Location.Column()+1, first.Message)
	}
	if t := ast.OutputType(); !t.IsExactType(cel.BoolType) && !t.IsExactType(cel.DynType) {
		return nil, fmt.Errorf("it is a %s: want a condition, which is true or false", t)
	}
	c := &condition{Check: x, words: wordsOf(x.CEL)}
	for _, ref := range ast.NativeRep().ReferenceMap() {
		c.document = c.document || ref.Name == "value"
	}
	c.program, err = env.Program(ast, cel.CostLimit(mostCost), cel.MemoryLimit(mostMemory),
		cel.EvalOptions(cel.OptOptimize))
	return c, err
}

// checkAll tells which check is not true; nil: all are.
func checkAll(all []*condition, path string, d input) *tiers.ValueError {
	if len(all) == 0 {
		return nil
	}
	vars := map[string]any{"value": d.value, "text": string(d.text), "path": path}
	guard := &celGuard{keys: make(map[uintptr]map[string][]string)}
	if d.foldsCase() {
		vars["value"] = guard.NativeToValue(d.value)
	}
	cost := uint64(0)
	for _, c := range all {
		guard.words = c.words
		out, details, err := c.program.Eval(vars)
		if guard.err != nil {
			return valueError(guard.err)
		}
		if used := details.ActualCost(); used != nil {
			cost += *used
		}
		if cost > mostCost {
			err = errors.New("it takes too long to check: make the value or the checks smaller")
		}
		if err == nil && out == types.True {
			continue
		}
		reason := c.Message
		if reason == "" {
			reason = fmt.Sprintf("%q is not true", c.CEL)
		}
		if err != nil {
			reason += ": " + err.Error()
		}
		return &tiers.ValueError{Reason: reason}
	}
	return nil
}
