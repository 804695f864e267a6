package document

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// Kind is the type of a Node.
type Kind uint8

// The kinds of nodes.
const (
	Null Kind = iota
	Bool
	Number
	String
	List
	Map
)

// Node is a value in a document, with aliases and merge keys resolved. Callers must not modify it.
type Node struct {
	Line  int      // of the value's key if it has one; 1-based
	Text  string   // a scalar as written, with quotes and escapes resolved
	Keys  []string // of a Map, in document order
	Items []*Node  // elements of a List, or values of a Map in the order of Keys
	Kind  Kind

	isStruct  bool // encoded from a struct
	omittable bool // encoded from an empty field that is tagged omitempty or omitzero
	flow      bool // encoded from a field that is tagged flow

	value  any            // of a scalar; see Document.Value
	native any            // the TOML date or time.Duration that a scalar represents, if any
	index  map[string]int // positions in Keys; nil for small maps
	source
}

// source records how a node was written, so that edits can preserve it.
type source struct {
	raw        []byte     // the value's text; nil if unknown or not contiguous
	start      int        // offset of raw
	keyStart   int        // TOML, dotenv: offset of the assignment
	appendAt   int        // TOML, dotenv: an offset in a table's last line; 0 if unknown
	yaml       *yaml.Node // may be an alias
	yamlKey    *yaml.Node
	fromAnchor bool // YAML: inherited through a merge key
}

func stringNode(s string) *Node { return &Node{Kind: String, Text: s, value: s} }

// IsScalar reports whether n is neither a List nor a Map.
func (n *Node) IsScalar() bool { return n.Kind < List }

func (n *Node) position(key string) int {
	if n.index == nil {
		return slices.Index(n.Keys, key)
	}
	if i, ok := n.index[key]; ok {
		return i
	}
	return -1
}

// Get returns the value of key, or nil if there is none. n may be nil.
func (n *Node) Get(key string) *Node {
	if n != nil {
		if i := n.position(key); i >= 0 {
			return n.Items[i]
		}
	}
	return nil
}

// set adds or replaces a key and reports whether it existed.
func (n *Node) set(key string, value *Node) (existed bool) {
	const maxUnindexed = 8
	if i := n.position(key); i >= 0 {
		n.Items[i] = value
		return true
	}
	n.Keys, n.Items = append(n.Keys, key), append(n.Items, value)
	if len(n.Keys) > maxUnindexed {
		if n.index == nil {
			n.index = make(map[string]int)
		}
		for i := len(n.index); i < len(n.Keys); i++ {
			n.index[n.Keys[i]] = i
		}
	}
	return false
}

// emptyCopy returns a copy of a container without its children.
func (n *Node) emptyCopy() *Node {
	c := *n
	c.Keys, c.Items, c.index, c.raw, c.fromAnchor = nil, nil, nil, nil, false
	return &c
}

// LineOf returns the line of the value at path, or of its nearest existing ancestor.
func (n *Node) LineOf(path []string) int {
	for _, name := range path {
		next := n.Get(name)
		if i, err := strconv.Atoi(name); n.Kind == List && err == nil && 0 <= i && i < len(n.Items) {
			next = n.Items[i]
		}
		if next == nil {
			break
		}
		n = next
	}
	return n.Line
}

// Depth returns the number of levels below n.
func (n *Node) Depth() (depth int) {
	for _, item := range n.Items {
		depth = max(depth, item.Depth()+1)
	}
	return depth
}

// count returns the number of nodes in the tree of n.
func (n *Node) count() int {
	total := 1
	for _, item := range n.Items {
		total += item.count()
	}
	return total
}

// convert turns the tree into nested Go maps and slices, using the given function to convert each
// scalar.
func (n *Node) convert(scalar func(*Node) any) any {
	switch n.Kind {
	case List:
		list := make([]any, len(n.Items))
		for i, item := range n.Items {
			list[i] = item.convert(scalar)
		}
		return list
	case Map:
		m := make(map[string]any, len(n.Items))
		for i, item := range n.Items {
			m[n.Keys[i]] = item.convert(scalar)
		}
		return m
	}
	return scalar(n)
}

// equal compares two trees, including the spelling of numbers but not the order of keys.
func equal(a, b *Node) bool {
	switch {
	case a == nil || b == nil:
		return a == b
	case a.Kind != b.Kind || len(a.Items) != len(b.Items):
		return false
	case a.Kind == Map:
		for i, key := range a.Keys {
			if !equal(a.Items[i], b.Get(key)) {
				return false
			}
		}
		return true
	}
	return a.Kind == Null || a.Text == b.Text && slices.EqualFunc(a.Items, b.Items, equal)
}

// Fold returns a key's case-folded form. In JSON and TOML, keys with the same folded form match the
// same struct field.
func Fold(key string) string {
	return strings.Map(func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }, key)
}

// parseDecimal parses a decimal number into the type that Document.Value uses for it.
func parseDecimal(text string) (any, error) {
	if i, err := strconv.ParseInt(text, 10, 64); err == nil {
		return i, nil
	}
	if u, err := strconv.ParseUint(text, 10, 64); err == nil {
		return u, nil
	}
	return strconv.ParseFloat(text, 64)
}
