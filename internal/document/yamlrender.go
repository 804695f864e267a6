package document

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

// YAML returns n as a standalone YAML document, preserving comments, key order and the spelling
// of scalars. Aliases are expanded, because their anchors may be outside n.
func (n *Node) YAML() ([]byte, error) {
	render := func(expand bool) renderer {
		return func() ([]byte, error) {
			y := toYAML(n, expand)
			y.LineComment = "" // belongs to the enclosing document
			return emitYAML(y, false)
		}
	}
	return firstFaithful(n, YAML, render(n.yaml != nil && hasAlias(n.yaml)), render(true))
}

func hasAlias(y *yaml.Node) bool {
	return y.Kind == yaml.AliasNode || slices.ContainsFunc(y.Content, hasAlias)
}

func emitYAML(y *yaml.Node, compactLists bool) ([]byte, error) {
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	if compactLists {
		e.CompactSeqIndent()
	}
	err := errors.Join(e.Encode(y), e.Close())
	return out.Bytes(), err
}

// toYAML builds a syntax tree for n. If expand is set, it uses no anchors, aliases or merge keys,
// and only styles that the library emits reliably.
func toYAML(n *Node, expand bool) *yaml.Node {
	y := reuseYAML(n.yaml, expand)
	switch {
	case y.Kind == yaml.AliasNode:
		return y
	case y.Kind == 0, expand && y.Tag == "!!str" && strings.Contains(n.Text, "\n"):
		initYAML(y, n)
	case expand && !n.IsScalar():
		y.Style &^= yaml.FlowStyle
	}

	// Keep the merge keys, which stand for the inherited entries that the next loop skips.
	original := y.Content
	y.Content = nil
	if n.Kind == Map && !expand {
		for pair := range slices.Chunk(original, 2) {
			if isMergeKey(pair[0]) {
				y.Content = append(y.Content, reuseYAML(pair[0], false), pair[1])
			}
		}
	}
	merges := len(y.Content) > 0

	for i, item := range n.Items {
		if item.fromAnchor && merges {
			continue
		}
		value := toYAML(item, expand)
		if value.Tag == "!!null" && value.Value == "" && y.Style&yaml.FlowStyle != 0 {
			value.Value = "null" // would be emitted as an empty string
		}
		if n.Kind == Map {
			key := reuseYAML(item.yamlKey, expand)
			if key.Kind == 0 {
				setYAMLString(key, n.Keys[i])
			}
			placeLineComment(key, value)
			y.Content = append(y.Content, key)
		}
		y.Content = append(y.Content, value)
	}
	return y
}

// placeLineComment moves a trailing comment to where the emitter expects it: on the key of a
// block collection, and on any other value itself.
func placeLineComment(key, value *yaml.Node) {
	comment := strings.TrimSpace(key.LineComment + " " + value.LineComment)
	key.LineComment, value.LineComment = "", ""
	switch {
	case len(value.Content) == 0 || value.Style&yaml.FlowStyle != 0:
		value.LineComment = comment
	case value.Anchor == "":
		key.LineComment = comment
	default:
		key.HeadComment = strings.TrimSpace(key.HeadComment + "\n" + comment)
	}
}

// reuseYAML returns a shallow copy of the given YAML node, or a zero node if it is nil.
func reuseYAML(original *yaml.Node, expand bool) *yaml.Node {
	if original == nil {
		return new(yaml.Node)
	}
	y := *original
	if expand {
		y = *resolveAlias(original)
		y.Anchor = ""
		copyComments(&y, original)
	}
	if isMergeKey(&y) {
		y.Tag = "" // would be emitted explicitly
	}
	return &y
}

func copyComments(to, from *yaml.Node) {
	to.HeadComment, to.LineComment = from.HeadComment, from.LineComment
	to.FootComment = from.FootComment
}

func initYAML(y *yaml.Node, n *Node) {
	y.Kind, y.Value, y.Style = yaml.ScalarNode, n.Text, 0
	switch {
	case n.Kind == Null:
		y.Value = "null"
	case n.Kind == String && n.native == nil:
		setYAMLString(y, n.Text)
	case n.Kind == List:
		y.Kind = yaml.SequenceNode
	case n.Kind == Map:
		y.Kind = yaml.MappingNode
	}
	if n.flow && !n.IsScalar() {
		y.Style = yaml.FlowStyle
	}
}

// yaml11Scalar matches strings that other YAML parsers may read as another type.
var yaml11Scalar = lazyre.New(`^(?i:y|n|yes|no|on|off|<<|=|[-+]?\d[\d_:]*(\.\d*)?)$`)

// setYAMLString makes y a scalar that parses to exactly s, which may contain any bytes.
func setYAMLString(y *yaml.Node, s string) {
	y.SetString(s) // uses !!binary for invalid UTF-8
	needsEscape := func(r rune) bool { return r != '\n' && r != '\t' && !unicode.IsPrint(r) }
	// Avoid block scalars for strings with leading white space or Unicode line breaks, which the
	// YAML library would lose.
	if utf8.ValidString(s) && (strings.TrimLeft(s, " \t\n") != s ||
		strings.ContainsFunc(s, needsEscape) || yaml11Scalar().MatchString(s)) {
		y.Style = yaml.DoubleQuotedStyle
	}
}

// inheritYAMLStyle gives n the key and the comments of the stored node that it replaces.
func inheritYAMLStyle(n, stored *Node) {
	n.yamlKey = stored.yamlKey
	switch {
	case stored.yaml == nil:
	case stored.fromAnchor:
		n.yaml, n.yamlKey = nil, nil // the comments stay with the anchor
	case n.yaml != stored.yaml || n.yaml.Kind == yaml.AliasNode:
		n.yaml = &yaml.Node{Anchor: stored.yaml.Anchor}
		copyComments(n.yaml, stored.yaml)
	}
}
