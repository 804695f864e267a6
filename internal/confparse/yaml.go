package confparse

import (
	"fmt"
	"strings"

	"github.com/goccy/go-yaml/ast"
)

// YAMLMapping returns the entries of a mapping, which may be empty. For a whole document, use
// [YAMLEntries].
func YAMLMapping(body ast.Node) ([]*ast.MappingValueNode, error) {
	switch n := body.(type) {
	case nil, *ast.NullNode, *ast.CommentGroupNode:
		return nil, nil
	case *ast.MappingNode:
		return n.Values, nil
	case *ast.MappingValueNode:
		return []*ast.MappingValueNode{n}, nil
	}
	return nil, fmt.Errorf("line %d: want lines of KEY: VALUE, found a %s",
		body.GetToken().Position.Line, strings.ToLower(body.Type().String()))
}

// YAMLScalars returns a scalar's text as one value, or the texts of a list of scalars. n must come
// from [YAMLEntries], which applies its tags and aliases.
func YAMLScalars(n ast.Node) (values []string, list bool, err error) {
	switch n := n.(type) {
	case *ast.SequenceNode:
		for _, v := range n.Values {
			s, nested, err := YAMLScalars(v)
			if err != nil || nested {
				return nil, true, fmt.Errorf("line %d: want a plain value in the list",
					v.GetToken().Position.Line)
			}
			values = append(values, s...)
		}
		return values, true, nil
	case *ast.NullNode:
		return []string{""}, false, nil
	case *ast.StringNode:
		return []string{n.Value}, false, nil
	case *ast.LiteralNode:
		return []string{strings.TrimSpace(n.Value.Value)}, false, nil
	case ast.ScalarNode:
		return []string{n.GetToken().Value}, false, nil
	}
	return nil, false, fmt.Errorf("want a plain value or a list of them, found a %s",
		strings.ToLower(n.Type().String()))
}
