package filesync

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"text/template/parse"
)

// The names of the guard functions, which appear in errors.
const (
	outputGuard    = "output"
	conditionGuard = "condition"
	presenceGuard  = "presence"
	loopGuard      = "loop"
	operandGuard   = "operand"
	andGuard       = "conjunction"
	optionalGuard  = "optional"
	nilGuard       = "nil"
)

const errOffIsTrue usageError = `the strings "off", "no" and "false" would count as true: write false without quotes in the document, compare the string with "eq" after "trim" and "lower", or test for its presence with "with"`

// addGuards makes the actions of t as strict as its functions. Package template has no hooks, so
// addGuards inserts calls of guard functions into the syntax tree.
func addGuards(t *template.Template) {
	iterations := 0.0 // of all loops, because nested ones can run for hours without any output
	// sawOff holds the running calls of "and", by position, that have counted "off" as true.
	sawOff := make(map[string]bool)
	t.Funcs(template.FuncMap{
		outputGuard:    toPrintable,
		conditionGuard: toCondition,
		presenceGuard:  stripZero,
		optionalGuard:  addMissingKey,
		nilGuard:       func() nilLiteral { return nilLiteral{} },
		operandGuard: func(call string, v any) any {
			sawOff[call] = sawOff[call] || meansFalse(v)
			return stripZero(v)
		},
		andGuard: func(call string, result any) (any, error) {
			defer delete(sawOff, call)
			return result, require(!sawOff[call] || !isTrue(result), errOffIsTrue)
		},
		loopGuard: func(v any) (any, error) {
			v = stripSpelling(v)
			switch x := reflect.ValueOf(v); {
			case x.CanInt():
				iterations += max(0, float64(x.Int()))
			case x.CanUint():
				iterations += float64(x.Uint())
			case x.Kind() == reflect.Slice || x.Kind() == reflect.Map:
				iterations += float64(x.Len())
			}
			return v, checkSize(iterations, 1)
		},
	})
	for _, defined := range t.Templates() {
		guardActions(defined.Root)
	}
}

// meansFalse reports whether v is a string that its writer means as false. YAML 1.1 reads off and
// no as booleans, and all values of znodes, dotenv files and variables are strings.
func meansFalse(v any) bool {
	text, _ := v.(string)
	text = strings.ToLower(trim(text))
	return text == "off" || text == "no" || text == "false"
}

func toCondition(v any) (any, error) {
	return stripZero(v), require(!meansFalse(v), errOffIsTrue)
}

func allTrue(values ...any) (bool, error) {
	if slices.ContainsFunc(values, func(v any) bool { return !isTrue(v) }) {
		return false, nil
	}
	return true, require(!slices.ContainsFunc(values, meansFalse), errOffIsTrue)
}

func isTrue(v any) bool {
	truth, _ := template.IsTrue(stripSpelling(v))
	return truth
}

func guardActions(list *parse.ListNode) {
	if list == nil {
		return
	}
	for _, node := range list.Nodes {
		switch n := node.(type) {
		case *parse.ActionNode:
			guardPipeline(n.Pipe, asValue)
			if len(n.Pipe.Decl) == 0 {
				appendGuard(n.Pipe, outputGuard)
			}
		case *parse.TemplateNode:
			guardPipeline(n.Pipe, asValue)
		case *parse.IfNode:
			guardBranch(&n.BranchNode, conditionGuard)
		case *parse.WithNode:
			guardBranch(&n.BranchNode, presenceGuard)
		case *parse.RangeNode:
			guardBranch(&n.BranchNode, loopGuard)
		}
	}
}

func guardBranch(n *parse.BranchNode, guard string) {
	use := asValue
	if guard == presenceGuard {
		use = asPresence
	}
	guardPipeline(n.Pipe, use)
	appendGuard(n.Pipe, guard)
	guardActions(n.List)
	guardActions(n.ElseList)
}

// resultUse describes how a template uses the result of a command.
type resultUse int

const (
	asValue    resultUse = iota
	asPresence           // "with" tests it, so "off" may count as true
	asOptional           // it is replaced if null, or compared with nil, so its key may be missing
)

// operandUse returns how a function uses its operands, given the use of its result.
func operandUse(function string, result resultUse) resultUse {
	switch function {
	case "default", "coalesce":
		return asOptional
	case "": // the command is only an operand
		return result
	case "int", "int64", "float64", "atoi", "toDecimal":
		if result == asOptional {
			return result
		}
	case "and", "or":
		if result == asPresence {
			return result
		}
	}
	return asValue
}

// guardPipeline guards the commands of a pipeline, and of those nested in it.
func guardPipeline(pipe *parse.PipeNode, use resultUse) {
	if pipe == nil {
		return
	}
	for i, cmd := range slices.Backward(pipe.Cmds) { // a command's result is an operand of the next
		var name string
		if function, ok := cmd.Args[0].(*parse.IdentifierNode); ok {
			name = function.Ident
		}
		use = operandUse(name, use)
		if (name == "eq" || name == "ne") && replaceNilLiterals(cmd) {
			use = asOptional
		}
		var conditions []int // must be found before the guards change the operands
		if name == "and" && use != asPresence {
			conditions = conditionOperands(cmd, i > 0)
		}

		for j, arg := range cmd.Args {
			use := use
			if name == "default" && j == 1 { // the fallback itself is required
				use = asValue
			}
			switch n := arg.(type) {
			case *parse.PipeNode:
				guardPipeline(n, use)
			case *parse.ChainNode:
				inner, _ := n.Node.(*parse.PipeNode)
				guardPipeline(inner, asValue)
			}
			if use == asOptional {
				cmd.Args[j] = allowMissingKey(arg)
			}
		}
		if name == "and" || name == "or" {
			guardLogical(pipe, i, conditions)
		}
	}
}

// replaceNilLiterals replaces each operand nil with a nilLiteral, and reports whether it found one.
func replaceNilLiterals(cmd *parse.CommandNode) (found bool) {
	for j, arg := range cmd.Args {
		if arg.Type() == parse.NodeNil {
			cmd.Args[j] = parse.NewIdentifier(nilGuard).SetPos(arg.Position())
			found = true
		}
	}
	return found
}

// conditionOperands returns the indexes of the operands in which a call of "and" can hide an "off".
// Those are all but the last, which is the previous command's result if piped is set. An operand
// that a later one uses again, as in {{ and $v (eq $v "off") }}, is only a test for presence.
func conditionOperands(cmd *parse.CommandNode, piped bool) (indexes []int) {
	for j := 1; j < len(cmd.Args); j++ {
		later := cmd.Args[j+1:]
		if (piped || len(later) > 0) && !containsExpression(later, cmd.Args[j].String()) {
			indexes = append(indexes, j)
		}
	}
	return indexes
}

// containsExpression reports whether an operand is, starts with or passes on the given expression.
func containsExpression(operands []parse.Node, expression string) bool {
	return slices.ContainsFunc(operands, func(operand parse.Node) bool {
		if strings.HasPrefix(operand.String()+" | ", expression+" | ") {
			return true
		}
		pipe, ok := operand.(*parse.PipeNode)
		return ok && slices.ContainsFunc(pipe.Cmds, func(cmd *parse.CommandNode) bool {
			return containsExpression(cmd.Args, expression)
		})
	})
}

// guardLogical guards the call of "and" or "or" at index i. Those functions evaluate their operands
// lazily, so they cannot be replaced.
//
// Both return one operand, which the next condition checks. Only "and" can hide an "off", by
// continuing with the next operand. For the operands at the indexes in conditions, that fails the
// template unless the result is false anyway.
func guardLogical(pipe *parse.PipeNode, i int, conditions []int) {
	cmd := pipe.Cmds[i]
	call := stringNode(strconv.Itoa(int(cmd.Pos)))
	for j := 1; j < len(cmd.Args); j++ {
		if slices.Contains(conditions, j) {
			cmd.Args[j] = guardedOperand(cmd.Pos, operandGuard, call, cmd.Args[j])
		} else {
			cmd.Args[j] = guardedOperand(cmd.Pos, presenceGuard, cmd.Args[j])
		}
	}
	if len(conditions) > 0 {
		pipe.Cmds = slices.Insert(pipe.Cmds, i+1, guardCommand(cmd.Pos, andGuard, call))
	}
}

// allowMissingKey rewrites $v.a.b to (optional "b" $v.a).b. It returns other nodes unchanged.
func allowMissingKey(node parse.Node) parse.Node {
	pos := node.Position()
	var receiver parse.Node
	var fields []string
	switch n := node.(type) {
	case *parse.FieldNode:
		receiver, fields = &parse.DotNode{NodeType: parse.NodeDot, Pos: pos}, n.Ident
	case *parse.VariableNode:
		receiver = &parse.VariableNode{NodeType: parse.NodeVariable, Pos: pos, Ident: n.Ident[:1]}
		fields = n.Ident[1:]
	case *parse.ChainNode:
		receiver, fields = n.Node, n.Field
	}

	last := len(fields) - 1
	if last < 0 {
		return node
	} else if last > 0 {
		receiver = &parse.ChainNode{NodeType: parse.NodeChain, Pos: pos, Node: receiver, Field: fields[:last]}
	}
	receiver = guardedOperand(pos, optionalGuard, stringNode(fields[last]), receiver)
	return &parse.ChainNode{NodeType: parse.NodeChain, Pos: pos, Node: receiver, Field: fields[last:]}
}

// addMissingKey returns v, unless it is a map without the key. It then returns one with null there.
func addMissingKey(key string, v any) any {
	if m := reflect.ValueOf(v); m.Kind() == reflect.Map && !m.MapIndex(reflect.ValueOf(key)).IsValid() {
		return map[string]any{key: nil}
	}
	return v
}

func appendGuard(pipe *parse.PipeNode, guard string) {
	pipe.Cmds = append(pipe.Cmds, guardCommand(pipe.Pos, guard))
}

func guardedOperand(pos parse.Pos, guard string, args ...parse.Node) *parse.PipeNode {
	return &parse.PipeNode{NodeType: parse.NodePipe, Pos: pos,
		Cmds: []*parse.CommandNode{guardCommand(pos, guard, args...)}}
}

func guardCommand(pos parse.Pos, guard string, args ...parse.Node) *parse.CommandNode {
	return &parse.CommandNode{NodeType: parse.NodeCommand, Pos: pos,
		Args: append([]parse.Node{parse.NewIdentifier(guard).SetPos(pos)}, args...)}
}

func stringNode(text string) *parse.StringNode {
	return &parse.StringNode{NodeType: parse.NodeString, Quoted: strconv.Quote(text), Text: text}
}
