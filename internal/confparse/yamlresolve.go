package confparse

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// maxAliasedNodes limits the number of values that the aliases of one document stand for.
const maxAliasedNodes = 100_000

// These errors do not quote the file, because an unquoted password can look like a tag or an alias.
var (
	errTag    = errors.New(`the YAML tag is unsupported or does not match its value: remove it, or quote a value that starts with "!"`)
	errAnchor = errors.New(`the YAML anchor has no value: quote a value that starts with "&"`)
	errAlias  = errors.New(`the YAML alias has no anchor: quote a value that starts with "*"`)
	errMerge  = errors.New(`the YAML merge key "<<" is unsupported: repeat the keys`)
	errExpand = fmt.Errorf("the YAML aliases stand for more than %d values", maxAliasedNodes)
)

// YAMLEntry is an entry of a document's top-level mapping, in which aliases and the standard tags
// have been applied, and anchors removed.
//
// Releases up to 0.6.0 read the first token of such a value instead, so they read "!!str /data" as
// "!!str", and "&dir /data" as "&". Files that those releases accepted must not keep a member from
// starting, so the caller decides what to do with an entry that cannot be applied.
type YAMLEntry struct {
	*ast.MappingValueNode

	Line int
	// Misread is the value that release 0.6.0 read, if the value starts with a tag, an anchor or an
	// alias. Otherwise it is empty.
	Misread string
	// Err is not nil if part of the entry cannot be applied. That part remains in the entry, and
	// [YAMLScalars] returns its first token.
	Err error
}

// YAMLEntries returns the entries of a document, which it modifies. An empty document has none.
func YAMLEntries(doc *ast.DocumentNode) ([]YAMLEntry, error) {
	pairs, err := YAMLMapping(doc.Body)
	if err != nil {
		return nil, err
	}
	r := resolver{anchors: make(map[string]anchor)}
	entries := make([]YAMLEntry, len(pairs))
	for i, pair := range pairs {
		e := &entries[i]
		e.MappingValueNode, e.Line = pair, pair.Key.GetToken().Position.Line
		switch pair.Value.(type) {
		case *ast.TagNode, *ast.AnchorNode, *ast.AliasNode:
			e.Misread = pair.Value.GetToken().Value
		}
		_, e.Err = r.resolve(pair)
	}
	return entries, nil
}

// resolver applies the tags, anchors and aliases of one document.
type resolver struct {
	anchors map[string]anchor
	nodes   int // the number of values so far, with aliases expanded
	aliased int // the number of those that aliases stand for
}

// anchor is the result of resolving an anchored value.
type anchor struct {
	value ast.Node
	nodes int
	err   error
}

// resolve returns the node that replaces n. After an error, it still resolves the other parts of n.
func (r *resolver) resolve(n ast.Node) (ast.Node, error) {
	r.nodes++
	switch n := n.(type) {
	case *ast.TagNode:
		return r.applyTag(n)
	case *ast.AnchorNode:
		before := r.nodes
		value, err := r.resolve(n.Value)
		if value.Type() == ast.NullType && n.Value.Type() == ast.NullType {
			value, err = n, errAnchor
		}
		r.anchors[n.Name.GetToken().Value] = anchor{value, r.nodes - before, err}
		return value, err
	case *ast.AliasNode:
		a, defined := r.anchors[n.Value.GetToken().Value]
		if !defined {
			return n, errAlias
		} else if r.aliased+a.nodes > maxAliasedNodes {
			return n, errExpand
		}
		r.nodes += a.nodes
		r.aliased += a.nodes
		return a.value, a.err
	case *ast.MappingKeyNode: // "? KEY"
		return r.resolve(n.Value)
	case *ast.MergeKeyNode:
		return n, errMerge
	case *ast.MappingValueNode:
		return n, r.resolvePair(n)
	case *ast.MappingNode:
		var first error
		for _, pair := range n.Values {
			first = cmp.Or(first, r.resolvePair(pair))
		}
		return n, first
	case *ast.SequenceNode:
		var first error
		for i := range n.Values {
			var err error
			n.Values[i], err = r.resolve(n.Values[i])
			first = cmp.Or(first, err)
		}
		return n, first
	}
	return n, nil
}

func (r *resolver) resolvePair(pair *ast.MappingValueNode) error {
	key, keyErr := r.resolve(pair.Key)
	if scalar, ok := key.(ast.MapKeyNode); ok {
		pair.Key = scalar
	} else {
		keyErr = errors.New("the YAML key is a list or a mapping: want a name")
	}
	var err error
	pair.Value, err = r.resolve(pair.Value)
	return cmp.Or(keyErr, err)
}

// applyTag applies the tags of YAML's core schema. A scalar keeps its text, which its setting
// parses.
func (r *resolver) applyTag(n *ast.TagNode) (ast.Node, error) {
	if n.Value == nil {
		return n, errTag
	}
	value, err := r.resolve(n.Value)
	if err != nil {
		return n, err
	}
	tag := n.Start.Value
	if name, verbatim := strings.CutPrefix(tag, "!<tag:yaml.org,2002:"); verbatim {
		tag = "!!" + strings.TrimSuffix(name, ">")
	}
	var matches bool
	switch value.(type) {
	case *ast.SequenceNode:
		matches = tag == "!!seq"
	case *ast.MappingNode, *ast.MappingValueNode:
		matches = tag == "!!map"
	case *ast.NullNode:
		if text := value.GetToken(); tag == "!!str" && text.Type != token.ImplicitNullType {
			return ast.String(text), nil
		}
		matches = tag == "!!null"
	default:
		matches = slices.Contains([]string{"!!str", "!!int", "!!float", "!!bool"}, tag)
	}
	if !matches {
		return n, errTag
	}
	return value, nil
}
