package document

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

var (
	yaml12Directive = lazyre.New(`\A(?:[ \t]*(?:#.*)?\n)*%YAML[ \t]+1\.2`)
	yamlErrorLine   = lazyre.New(`^line (\d+): `)
	// The YAML library numbers lines from 0 in the errors listed here, and from 1 in all others.
	yamlGrammarError = lazyre.New(
		`^did not find expected (',' or|key|'-' indicator|node content|<document start>)`)
)

// ErrSecondDocument indicates a YAML stream with more than one document.
var ErrSecondDocument = errors.New("a second YAML document: keep one")

func newYAMLDecoder(text []byte) *yaml.Decoder {
	if at := yaml12Directive().FindIndex(text); at != nil {
		text = slices.Clone(text)
		text[at[1]-1] = '1' // the library accepts only a 1.1 directive, and then ignores it
	}
	return yaml.NewDecoder(bytes.NewReader(text))
}

func parseYAML(d *Document) error {
	b := yamlBuilder{nodesLeft: maxExpandedNodes + len(d.text),
		bytesLeft: maxExpandedBytes + 2*len(d.text)}
	for stream := newYAMLDecoder(d.text); ; {
		var doc yaml.Node
		if err := stream.Decode(&doc); errors.Is(err, io.EOF) {
			d.builtNodes = b.nodesBuilt
			d.expandedBytes = b.bytesRead
			return nil
		} else if err != nil {
			return yamlSyntaxError(err)
		}
		root, err := b.build(doc.Content[0], 0)
		switch {
		case err != nil:
			return err
		case root.Kind == Null:
		case d.Root.Kind != Null:
			return &Error{Line: root.Line, Err: ErrSecondDocument}
		default:
			d.Root, d.head, d.foot = root, doc.HeadComment, doc.FootComment
		}
	}
}

func yamlSyntaxError(err error) *Error {
	line, text := 1, strings.TrimPrefix(err.Error(), "yaml: ")
	if at := yamlErrorLine().FindStringSubmatch(text); at != nil {
		line, _ = strconv.Atoi(at[1])
		if text = text[len(at[0]):]; yamlGrammarError().MatchString(text) {
			line++
		}
	}
	switch {
	case strings.HasPrefix(text, "exceeded max depth"):
		return &Error{Line: line, Err: errDepth}
	case strings.HasPrefix(text, "unknown anchor"), strings.HasPrefix(text, "control characters"):
		line = 0 // the library reports no position
	case strings.HasSuffix(text, "cannot start any token"):
		text += ": indent with spaces, and quote values that start with @, % or `"
	}
	return &Error{Line: line, Err: errors.New(text)}
}

// yamlBuilder converts a syntax tree to Nodes, expanding aliases within a budget.
type yamlBuilder struct {
	nodesLeft, bytesLeft  int
	nodesBuilt, bytesRead int // see Document.Effort
}

func resolveAlias(y *yaml.Node) *yaml.Node {
	if y.Kind == yaml.AliasNode {
		return y.Alias
	}
	return y
}

func isMergeKey(y *yaml.Node) bool { return y.Tag == "!!merge" }

func (b *yamlBuilder) build(y *yaml.Node, depth int) (*Node, error) {
	n := &Node{Line: y.Line, yaml: y}
	y = resolveAlias(y)
	b.nodesLeft--
	b.nodesBuilt++
	b.bytesLeft -= len(y.Value)
	switch {
	case depth > maxDepth:
		return nil, &Error{Line: n.Line, Err: errDepth}
	case b.nodesLeft < 0 || b.bytesLeft < 0:
		return nil, &Error{Line: n.Line, Err: errExpansion}
	case y.Kind == yaml.MappingNode:
		return n, b.buildMap(n, y, depth)
	case y.Kind == yaml.ScalarNode:
		if y.Tag != "!!str" { // aliases share a string, but parse any other scalar again
			b.bytesRead += len(y.Value)
		}
		return n, resolveYAMLScalar(n, y)
	}
	n.Kind = List
	for _, child := range y.Content {
		item, err := b.build(child, depth+1)
		if err != nil {
			return nil, err
		}
		n.Items = append(n.Items, item)
	}
	return n, nil
}

func (b *yamlBuilder) buildMap(n *Node, y *yaml.Node, depth int) error {
	n.Kind = Map
	var bases []*Node
	for pair := range slices.Chunk(y.Content, 2) {
		key := resolveAlias(pair[0])
		b.bytesLeft -= len(key.Value)
		b.bytesRead += len(key.Value) / copiesPerParsedByte
		item, err := b.build(pair[1], depth+1)
		if err != nil {
			return err
		}
		item.Line, item.yamlKey = pair[0].Line, pair[0]
		switch tagErr := checkTag(key); {
		case key.Kind != yaml.ScalarNode:
			return &Error{Line: item.Line, Err: errors.New("a YAML mapping key must be a scalar")}
		case tagErr != nil:
			return &Error{Line: item.Line, Err: tagErr}
		case isMergeKey(key) && item.Kind == List:
			bases = append(bases, item.Items...)
		case isMergeKey(key):
			bases = append(bases, item)
		case n.set(key.Value, item):
			return &Error{Line: item.Line, Key: key.Value, Err: errDuplicate}
		}
	}
	// Apply the YAML merge key (<<). The mapping's own keys override merged ones, and earlier
	// merged mappings override later ones.
	for _, base := range bases {
		if base.Kind != Map {
			return &Error{Line: base.Line, Err: errors.New("the YAML merge key << requires a mapping or a list of mappings")}
		}
		b.nodesLeft -= len(base.Keys)
		if b.nodesLeft < 0 {
			return &Error{Line: base.Line, Err: errExpansion}
		}
		for i, key := range base.Keys {
			const mergeBytes = 8 // merging a key takes as long as parsing this many bytes
			b.bytesRead += mergeBytes + len(key)/copiesPerParsedByte
			if n.Get(key) == nil {
				base.Items[i].fromAnchor = true
				n.set(key, base.Items[i])
			}
		}
	}
	return nil
}

// checkTag rejects a scalar whose tag Strata would ignore. Such a tag is usually the first word of
// an unquoted string, as in !Passw0rd or !foo bar.
func checkTag(y *yaml.Node) error {
	if y.Style&yaml.TaggedStyle == 0 {
		return nil
	}
	switch y.Tag {
	case "!!str", "!!null", "!!binary":
		return nil
	case "!!int", "!!float", "!!bool", "!!timestamp", "!!merge":
		if y.Value != "" {
			return nil
		}
	}
	if y.Style == yaml.TaggedStyle && y.Value == "" {
		return errBareTag
	}
	return errUnknownTag
}

func resolveYAMLScalar(n *Node, y *yaml.Node) error {
	if err := checkTag(y); err != nil {
		return &Error{Line: n.Line, Err: err}
	}
	n.Text = y.Value
	if y.Tag == "!!str" || y.Tag == "!!timestamp" {
		n.value = y.Value
	} else if err := y.Decode(&n.value); err != nil {
		return &Error{Line: n.Line, Err: errors.New(strings.TrimPrefix(err.Error(), "yaml: "))}
	}
	switch v := n.value.(type) {
	case string:
		n.Kind, n.Text = String, v // decoded, if the tag is !!binary
	case bool:
		n.Kind = Bool
	case int:
		n.Kind, n.value = Number, int64(v)
	case int64, uint64, float64:
		n.Kind = Number
	}
	return nil
}
