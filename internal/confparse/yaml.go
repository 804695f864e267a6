package confparse

import (
	"fmt"
	"strconv"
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

// KeepYAMLText replaces the scalars in the mappings within n by strings with the text that
// [YAMLScalars] returns. Decoding n then yields the values that the settings have parsed, instead
// of 416 for 0640, for example. It keeps true and false, which decode to the same text, and aliases
// without an anchor, which must remain errors.
func KeepYAMLText(n ast.Node) {
	if list, ok := n.(*ast.SequenceNode); ok {
		for _, item := range list.Values {
			KeepYAMLText(item)
		}
	}
	pairs, _ := YAMLMapping(n) // other nodes have no pairs
	for _, pair := range pairs {
		pair.Value = asText(pair.Value)
	}
}

// asText returns the node that replaces n in [KeepYAMLText].
func asText(n ast.Node) ast.Node {
	switch n := n.(type) {
	case *ast.AliasNode:
		return n
	case *ast.BoolNode:
		if n.GetToken().Value == strconv.FormatBool(n.Value) {
			return n
		}
	case *ast.SequenceNode:
		for i := range n.Values {
			n.Values[i] = asText(n.Values[i])
		}
		return n
	}
	values, _, err := YAMLScalars(n)
	if err != nil {
		KeepYAMLText(n)
		return n
	}
	text := ast.String(n.GetToken())
	text.Value = values[0]
	return text
}
