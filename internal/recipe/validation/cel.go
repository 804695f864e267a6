package validation

import (
	"fmt"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/cost"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/ext"
	"cel.dev/cel-go/interpreter"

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
	// maxElements limits the size of each value that an expression builds, including nested values.
	maxElements     = 16 << 20
	bytesPerElement = 10      // of a string
	maxCheck        = 4 << 10 // maximum length of an expression, in characters
	maxPattern      = 1000    // maximum size of a compiled regular expression, in instructions

	celStepWork work = 70 // one unit of the library's cost, such as reading a variable or a field
)

func newCELEnv() (*cel.Env, error) {
	return cel.NewEnv(
		cel.Variable("value", cel.DynType),
		cel.Variable("text", cel.StringType),
		cel.Variable("path", cel.StringType),
		cel.CrossTypeNumericComparisons(true),
		cel.OptionalTypes(),
		cel.ParserExpressionSizeLimit(maxCheck),
		ext.Strings(), ext.Math(), ext.Lists(), ext.Sets(),
	)
}

func compileCheck(x Check, b *Budget) (*condition, error) {
	if err := b.spendCompiling(celParseWork(x.CEL)); err != nil {
		return nil, err
	}
	env, err := newCELEnv()
	if err != nil {
		return nil, err
	}
	ast, issues := env.Parse(x.CEL)
	if issues.Err() == nil {
		if err := b.spendCompiling(celCheckWork(ast.NativeRep())); err != nil {
			return nil, err
		}
		ast, issues = env.Check(ast)
	}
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
	planner := celPlanner{env.Functions(), b, ast.NativeRep(), make(map[int64]bool), make(map[int64]bool)}
	c.program, err = env.Program(ast, cel.CustomDecoratorV2(planner.decorate),
		cel.EvalOptions(cel.OptOptimize, cel.OptTrackCost))
	return c, err
}

// evaluation counts the work and limits the memory of one value's CEL checks.
//
// The library's own limits do not suit large documents. It charges a call only after it returns,
// which can take an hour for distinct(). It charges one unit if the overload is chosen at run time,
// as in "x in value.list". Its memory limit measures the result of map() again in each iteration.
//
// The library's tracker therefore counts only the steps of constant cost. Calls and literals are
// replaced by nodes that charge the evaluation; see celPlanner. The document is converted to CEL
// values once, so that its lists and maps remember their sizes.
type evaluation struct {
	left      work
	tracker   *cost.Tracker // of the running check
	stepLimit uint64        // the tracker's limit
	canceled  error
	guard     celGuard
	sizes     *types.SizeCalculator
	// accumulated holds the size of the list that each loop is building, by the ID of its "+".
	accumulated map[int64]work
	patterns    map[string]*pattern // those that are not constants
}

// checkAll evaluates the CEL checks, and subtracts the work from left. It returns an error for the
// first check that fails, or nil.
func checkAll(all []*condition, path string, in input, left *work) *tiers.ValueError {
	if len(all) == 0 {
		return nil
	}
	e := &evaluation{left: *left - work(len(in.text)), guard: celGuard{enabled: in.foldsCase()},
		accumulated: make(map[int64]work), patterns: make(map[string]*pattern),
		sizes: types.NewSizeCalculator(types.SizeCalculatorMaxDepth(maxElements),
			types.SizeCalculatorMaxTraversal(maxElements),
			types.SizeCalculatorStringUnitLength(bytesPerElement))}
	vars := map[string]any{"text": types.String(in.text), "path": types.String(path)}

	for _, c := range all {
		if c.document && vars["value"] == nil {
			vars["value"] = e.convert(in.value)
		}
		out, err := e.run(c, vars)
		switch {
		case e.guard.err != nil:
			return valueError(e.guard.err)
		case e.canceled != nil:
			return valueError(fmt.Errorf("check %q: %w", c.CEL, e.canceled))
		case err == nil && out == types.True:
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
	*left = e.left
	return nil
}

func (e *evaluation) run(c *condition, vars map[string]any) (ref.Val, error) {
	const startWork = 1000
	frame, err := interpreter.NewExecutionFrame(vars)
	if err != nil {
		return nil, err
	}
	defer frame.Close()
	if e.tracker, err = cost.NewTracker(e); err != nil {
		return nil, err
	}
	e.stepLimit = uint64(max(0, e.left/celStepWork))
	e.tracker.Limit = &e.stepLimit
	frame.SetCostTracker(e.tracker)
	e.guard.words = c.words

	out, _, err := c.program.Eval(frame)
	e.left -= startWork + work(e.tracker.ActualCost())*celStepWork
	if e.left < 0 && e.canceled == nil {
		e.canceled = errCheckWork
	}
	return out, err
}

// CallCost implements cost.ActualCostEstimator without changing any cost. Being the tracker's
// estimator lets the nodes of a shared program find their evaluation.
func (*evaluation) CallCost(string, string, []ref.Val, ref.Val) *uint64 { return nil }

func evaluationOf(frame *interpreter.ExecutionFrame) *evaluation {
	e, _ := frame.CostTracker().Estimator.(*evaluation)
	return e
}

// cancel makes the tracker abort the running check, which no expression can ignore as it could an
// error value. It does not return.
func (e *evaluation) cancel(cause error) {
	e.canceled = cause
	e.stepLimit = 0
	e.tracker.Qualify(0)
}

// spend counts work, and cancels the check at the limit.
func (e *evaluation) spend(w work) {
	e.left -= w
	if e.left < work(e.tracker.ActualCost())*celStepWork {
		e.cancel(errCheckWork)
	}
}

// limitSize cancels the check if a value with this many elements is too large.
func (e *evaluation) limitSize(elements work) {
	if elements > maxElements {
		e.cancel(fmt.Errorf("memory limit exceeded: build values of at most %d elements", maxElements))
	}
}

// size returns the number of elements in v, including nested ones.
func (e *evaluation) size(v ref.Val) work { return work(e.sizes.AggregateSize(v)) }
