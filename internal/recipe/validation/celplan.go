package validation

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/decls"
	"cel.dev/cel-go/common/functions"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// celNode is a node of a compiled CEL program.
type celNode = interpreter.InterpretableV2

// celPlanner replaces a program's calls and literals with nodes that count their work.
type celPlanner struct {
	functions map[string]*decls.FunctionDecl
	budget    *Budget // nil for a stored rule
	checked   *ast.AST
	// promotable holds the IDs of the arithmetic calls on a document's numbers. The type checker
	// considers "value.x * 2" an int, but the result may be a double; see promote.
	promotable map[int64]bool
	// constant holds the IDs of the calls on constants, such as "1024 * 1024".
	constant map[int64]bool
}

func (p celPlanner) isPromotable(node celNode) bool { return p.promotable[node.ID()] }

func (p celPlanner) isVariable(node celNode) bool { return isComputed(node) && !p.constant[node.ID()] }

// isDynamic reports whether the type of a node's result depends on the document.
func (p celPlanner) isDynamic(node celNode) bool {
	return p.isPromotable(node) || p.checked.GetType(node.ID()).Kind() == types.DynKind
}

// decorate runs before the library's optimizer. It keeps the nodes that the optimizer turns into
// constants or hash lookups.
func (p celPlanner) decorate(node celNode) (celNode, error) {
	switch node := node.(type) {
	case interpreter.InterpretableConstructor:
		if elements := node.InitVals(); slices.ContainsFunc(elements, isComputed) {
			return &countedLiteral{node, work(len(elements))}, nil
		}
	case interpreter.InterpretableCall:
		args := node.Args()
		switch {
		case len(args) == 0:
		case overloads.IsTypeConversionFunction(node.Function()) && !isComputed(args[0]):
		case node.OverloadID() == overloads.InList && !isComputed(args[1]):
		default:
			return p.planCall(node)
		}
	}
	return node, nil
}

func isComputed(node celNode) bool {
	_, constant := node.(interpreter.InterpretableConst)
	return !constant
}

func (p celPlanner) planCall(node interpreter.InterpretableCall) (celNode, error) {
	c := &countedCall{id: node.ID(), name: node.Function(), overload: node.OverloadID(),
		args: node.Args()}
	p.promotable[c.id] = isArithmetic(c.name) && slices.ContainsFunc(c.args, p.isDynamic)
	p.constant[c.id] = !slices.ContainsFunc(c.args, p.isVariable)
	c.exactQuotient = c.name == operators.Divide && p.promotable[c.id] && p.isVariable(c.args[1])
	if slices.ContainsFunc(c.args, p.isPromotable) {
		c.overload = "" // select it by the actual types
	}

	bindings, err := p.functions[c.name].Bindings()
	if err != nil {
		return nil, err
	}
	for _, b := range bindings {
		if b.Operator == c.overload || b.Operator == c.name && c.binding == nil {
			c.binding = b
		}
	}
	if c.binding != nil && c.binding.NonStrict { // the condition of a loop, which accepts errors
		return node, nil
	}

	last, constant := c.args[len(c.args)-1].(interpreter.InterpretableConst)
	if constant && c.name == overloads.Matches {
		if text, ok := last.Value().(types.String); ok {
			c.pattern, err = compileCELPattern(string(text), p.budget.spendCompiling)
		}
	}
	return c, err
}

// countedLiteral builds a list or map that is not constant.
type countedLiteral struct {
	celNode
	elements work
}

func (l *countedLiteral) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, l.Exec)
}

func (l *countedLiteral) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	e := evaluationOf(frame)
	e.spend(l.elements * elementWork)
	result := l.celNode.Exec(frame)
	e.limitSize(e.size(result))
	return result
}

// countedCall calls a function or an operator.
type countedCall struct {
	id             int64
	name, overload string
	args           []celNode
	binding        *functions.Overload // the library's implementation; may be nil
	pattern        *pattern            // the constant argument of matches(), if any
	exactQuotient  bool                // a division keeps its fraction; see promote
}

func (c *countedCall) ID() int64 { return c.id }

func (c *countedCall) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, c.Exec)
}

func (c *countedCall) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	const callWork, errorWork = 150, 300
	args := make([]ref.Val, len(c.args))
	for i, arg := range c.args {
		args[i] = arg.Exec(frame)
		if types.IsUnknownOrError(args[i]) {
			return args[i]
		}
	}
	e := evaluationOf(frame)
	e.spend(callWork)
	result := e.call(c, args)
	if types.IsError(result) {
		e.spend(errorWork)
	}
	return result
}

// callLibrary dispatches the call as the library's interpreter does.
func (c *countedCall) callLibrary(args []ref.Val) ref.Val {
	if b := c.binding; b != nil && (b.OperandTrait == 0 || args[0].Type().HasTrait(b.OperandTrait)) {
		switch {
		case len(args) == 1 && b.Unary != nil:
			return b.Unary(args[0])
		case len(args) == 2 && b.Binary != nil:
			return b.Binary(args[0], args[1])
		}
		return b.Function(args...)
	}
	if receiver, ok := args[0].(traits.Receiver); ok {
		return receiver.Receive(c.name, c.overload, args[1:])
	}
	return types.NewErr("no such overload: %s", c.name)
}
