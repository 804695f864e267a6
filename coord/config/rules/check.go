package rules

import (
	"errors"
	"fmt"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/ext"

	"github.com/strata-coord/strata/tiers"
)

// condition is a compiled CEL expression of a validation rule.
type condition struct {
	Check
	program  cel.Program
	document bool            // the expression refers to the variable "value"
	words    map[string]bool // the words in the expression; see celGuard
}

const (
	// maxCost limits the total CEL cost of checking one value, which takes about 0.1 seconds.
	maxCost = 1_000_000
	// maxMemory limits the memory that an expression may allocate, in elements and characters.
	maxMemory  = 16 << 20
	maxCheck   = 4 << 10 // maximum length of an expression, in characters
	maxPattern = 1000    // maximum size of a compiled regular expression, in instructions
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
		return nil, fmt.Errorf("the CEL check has type %s, want bool", t)
	}
	c := &condition{Check: x, words: wordsOf(x.CEL)}
	for _, ref := range ast.NativeRep().ReferenceMap() {
		c.document = c.document || ref.Name == "value"
	}
	c.program, err = env.Program(ast, cel.CostLimit(maxCost), cel.MemoryLimit(maxMemory),
		cel.EvalOptions(cel.OptOptimize))
	return c, err
}

// checkAll evaluates the CEL checks and returns an error for the first one that fails, or nil.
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
		if cost > maxCost {
			err = errors.New("CEL cost limit exceeded: simplify the value or the checks")
		}
		if err == nil && out == types.True {
			continue
		}
		reason := c.Message
		if reason == "" {
			reason = fmt.Sprintf("the value fails the check %q", c.CEL)
		}
		if err != nil {
			reason += ": " + err.Error()
		}
		return &tiers.ValueError{Reason: reason}
	}
	return nil
}
