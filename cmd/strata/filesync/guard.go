package filesync

import (
	"reflect"
	"slices"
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
)

const errOffIsTrue usageError = `the strings "off", "no" and "false" would count as true: write false without quotes in the document, compare the string with "eq", or test for its presence with "with"`

// addGuards makes the actions of t as strict as its functions. Package template has no hooks, so
// addGuards inserts calls of guard functions into the syntax tree.
func addGuards(t *template.Template) {
	iterations := 0.0 // of all loops, because nested ones can run for hours without any output
	t.Funcs(template.FuncMap{
		outputGuard:    toPrintable,
		conditionGuard: toCondition,
		presenceGuard:  stripZero,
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

// toCondition refuses the strings that their writers mean as false. YAML 1.1 reads off and no as
// booleans, and all values of znodes, dotenv files and variables are strings.
func toCondition(v any) (any, error) {
	text, _ := v.(string)
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "off", "no", "false":
		return nil, errOffIsTrue
	}
	return stripZero(v), nil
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
			guardOperands(n.Pipe, false)
			if len(n.Pipe.Decl) == 0 {
				appendGuard(n.Pipe, outputGuard)
			}
		case *parse.TemplateNode:
			guardOperands(n.Pipe, false)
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
	guardOperands(n.Pipe, guard == conditionGuard)
	appendGuard(n.Pipe, guard)
	guardActions(n.List)
	guardActions(n.ElseList)
}

// guardOperands guards the operands of "and" and "or" in a pipeline. Those functions evaluate their
// operands lazily, so they cannot be replaced. An operand is a condition only if the result is
// one: {{ if and $gzip $tls }} refuses "off", but {{ or $gzip "on" }} prints it.
func guardOperands(pipe *parse.PipeNode, isCondition bool) {
	if pipe == nil {
		return
	}
	for _, cmd := range slices.Backward(pipe.Cmds) { // a command's result is an operand of the next
		var name string
		if function, ok := cmd.Args[0].(*parse.IdentifierNode); ok {
			name = function.Ident
		}
		logical := name == "and" || name == "or"
		_, parenthesized := cmd.Args[0].(*parse.PipeNode)
		isCondition = name == "not" || isCondition && (logical || parenthesized)
		guard := presenceGuard
		if isCondition {
			guard = conditionGuard
		}

		for i, arg := range cmd.Args {
			switch n := arg.(type) {
			case *parse.PipeNode:
				guardOperands(n, isCondition)
			case *parse.ChainNode:
				inner, _ := n.Node.(*parse.PipeNode)
				guardOperands(inner, false)
			}
			if logical && i > 0 {
				operand := &parse.PipeNode{NodeType: parse.NodePipe, Pos: arg.Position()}
				appendGuard(operand, guard, arg)
				cmd.Args[i] = operand
			}
		}
	}
}

func appendGuard(pipe *parse.PipeNode, guard string, args ...parse.Node) {
	function := parse.NewIdentifier(guard).SetPos(pipe.Pos)
	pipe.Cmds = append(pipe.Cmds, &parse.CommandNode{NodeType: parse.NodeCommand, Pos: pipe.Pos,
		Args: append([]parse.Node{function}, args...)})
}
