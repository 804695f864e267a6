package filesync

import (
	"errors"
	"text/template"
	"text/template/parse"
)

const nullGuard = "output" // the template function's name, which appears in errors

var errNull = errors.New(`the template uses a null or missing value: use "default" or "with" if ` +
	`it is optional`)

// rejectNullOutput makes t fail where text/template would print "<no value>".
func rejectNullOutput(t *template.Template) {
	t.Funcs(template.FuncMap{nullGuard: func(v any) (any, error) {
		if v == nil {
			return nil, errNull
		}
		return v, nil
	}})
	for _, defined := range t.Templates() {
		guardActions(defined.Root)
	}
}

// guardActions makes every template action that prints a value first pass it to the nullGuard
// function, which rejects missing values.
func guardActions(lists ...*parse.ListNode) {
	for _, list := range lists {
		if list == nil {
			continue
		}
		for _, node := range list.Nodes {
			switch n := node.(type) {
			case *parse.ActionNode:
				if len(n.Pipe.Decl) == 0 {
					n.Pipe.Cmds = append(n.Pipe.Cmds, &parse.CommandNode{
						NodeType: parse.NodeCommand, Pos: n.Pos,
						Args: []parse.Node{parse.NewIdentifier(nullGuard).SetPos(n.Pos)}})
				}
			case *parse.IfNode:
				guardActions(n.List, n.ElseList)
			case *parse.RangeNode:
				guardActions(n.List, n.ElseList)
			case *parse.WithNode:
				guardActions(n.List, n.ElseList)
			}
		}
	}
}
