package document

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/strata-coord/strata/internal/text/textfile"
)

// tableOrigin records how a TOML table was defined, which determines how it may be extended.
type tableOrigin uint8

const (
	closedValue   tableOrigin = iota // a scalar, array or inline table
	implicitTable                    // a prefix of a header
	headerTable
	dottedTable
	tableArray
)

type tomlParser struct {
	lineCounter
	origins map[*Node]tableOrigin
}

// tomlKey is a dotted key and its position.
type tomlKey struct {
	path             []string
	line, start, end int
}

func (k *tomlKey) wrap(err error) error {
	return &Error{Line: k.line, Key: strings.Join(k.path, "."), Err: err}
}

func parseTOML(d *Document) (err error) {
	p := tomlParser{lineCounter{text: d.text}, make(map[*Node]tableOrigin)}
	d.Root = &Node{Kind: Map, Line: 1}
	table, depth := d.Root, 0
	var syntax unstable.Parser
	for syntax.Reset(d.text); syntax.NextExpression(); {
		if e := syntax.Expression(); e.Kind == unstable.KeyValue {
			err = p.assign(table, e, depth)
			table.appendAt = int(e.Raw.Offset + e.Raw.Length)
		} else {
			key := p.readKey(e)
			depth = len(key.path)
			table, err = p.openTable(d.Root, key, e.Kind == unstable.ArrayTable)
		}
		if err != nil {
			return err
		}
	}
	if e, ok := errors.AsType[*unstable.ParserError](syntax.Error()); ok {
		offset := len(d.text) - 1
		if len(e.Highlight) > 0 {
			offset = int(syntax.Range(e.Highlight).Offset)
		}
		return &Error{Line: textfile.LineAt(d.text, offset), Err: e}
	}
	return syntax.Error()
}

func (p *tomlParser) readKey(e *unstable.Node) *tomlKey {
	key := new(tomlKey)
	for it := e.Key(); it.Next(); {
		part := it.Node()
		if key.path == nil {
			key.start = int(part.Raw.Offset)
		}
		key.path = append(key.path, string(part.Data))
		key.end = int(part.Raw.Offset + part.Raw.Length)
	}
	key.line = p.lineAt(key.start)
	return key
}

// child returns the named child of table, creating it with the given origin if it is missing.
func (p *tomlParser) child(table *Node, name string, line int, origin tableOrigin) *Node {
	n := table.Get(name)
	if n == nil {
		n = &Node{Kind: Map, Line: line}
		table.set(name, n)
		p.origins[n] = origin
	}
	return n
}

func (p *tomlParser) openTable(table *Node, key *tomlKey, isArray bool) (*Node, error) {
	if len(key.path) > maxDepth {
		return nil, key.wrap(errDepth)
	}
	last := len(key.path) - 1
	for _, name := range key.path[:last] {
		switch table = p.child(table, name, key.line, implicitTable); p.origins[table] {
		case closedValue:
			return nil, key.wrap(errDuplicate)
		case tableArray:
			table = table.Items[len(table.Items)-1]
		}
	}
	want := implicitTable
	if isArray {
		want = tableArray
	}
	if table = p.child(table, key.path[last], key.line, want); p.origins[table] != want {
		return nil, key.wrap(errDuplicate)
	}
	if isArray {
		element := &Node{Kind: Map}
		table.Kind, table.Items = List, append(table.Items, element)
		table = element
	}
	p.origins[table], table.Line, table.appendAt = headerTable, key.line, key.end
	return table, nil
}

func (p *tomlParser) assign(table *Node, e *unstable.Node, depth int) error {
	key := p.readKey(e)
	n, err := p.build(e.Value(), key, depth+len(key.path))
	if err != nil {
		return err
	}
	last := len(key.path) - 1
	for _, name := range key.path[:last] {
		if table = p.child(table, name, key.line, dottedTable); p.origins[table] != dottedTable {
			return key.wrap(errDuplicate)
		}
	}
	end := int(e.Raw.Offset + e.Raw.Length)
	n.raw = bytes.TrimLeft(p.text[key.end:end], " \t=")
	n.start, n.keyStart = end-len(n.raw), key.start
	if table.set(key.path[last], n) {
		return key.wrap(errDuplicate)
	}
	return nil
}

func (p *tomlParser) build(v *unstable.Node, key *tomlKey, depth int) (*Node, error) {
	if depth > maxDepth {
		return nil, key.wrap(errDepth)
	}
	start := int(v.Raw.Offset)
	n := &Node{Line: p.lineAt(start)}
	switch v.Kind {
	case unstable.Array:
		n.Kind = List
		for it := v.Children(); it.Next(); {
			item, err := p.build(it.Node(), key, depth+1)
			if err != nil {
				return nil, err
			}
			n.Items = append(n.Items, item)
		}
	case unstable.InlineTable:
		n.Kind = Map
		for it := v.Children(); it.Next(); {
			if err := p.assign(n, it.Node(), depth); err != nil {
				return nil, err
			}
		}
	default:
		n.Text, n.start, n.raw = string(v.Data), start, p.text[start:start+int(v.Raw.Length)]
		if err := resolveTOMLScalar(n, v.Kind); err != nil {
			return nil, key.wrap(err)
		}
	}
	return n, nil
}

func resolveTOMLScalar(n *Node, kind unstable.Kind) error {
	switch kind {
	case unstable.String:
		n.Kind, n.value = String, n.Text
		return nil
	case unstable.Bool:
		n.Kind, n.value = Bool, n.Text == "true"
		return nil
	case unstable.Integer:
		if i, err := strconv.ParseInt(n.Text, 10, 64); err == nil {
			n.Kind, n.value = Number, i
			return nil
		}
	}
	var holder struct{ V any }
	if err := toml.Unmarshal([]byte("V="+n.Text), &holder); err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "toml: "))
	}
	switch v := holder.V.(type) {
	case time.Time:
		n.Text = v.Format(time.RFC3339Nano)
	case fmt.Stringer: // a local date or time
		n.Text = v.String()
	default:
		n.Kind, n.value = Number, v
		return nil
	}
	n.Kind, n.value, n.native = String, n.Text, holder.V
	return nil
}

var bareTOMLKey = regexp.MustCompile(`^[\w-]+$`)

func appendTOMLKey(out []byte, key string) []byte {
	if bareTOMLKey.MatchString(key) {
		return append(out, key...)
	}
	return appendQuoted(out, key)
}

func appendTOMLAssignment(out []byte, key string, n *Node) []byte {
	return appendTOMLValue(append(appendTOMLKey(out, key), " = "...), n)
}

func appendTOMLValue(out []byte, n *Node) []byte {
	if n.raw != nil || n.IsScalar() {
		return appendJSON(out, n) // scalars have the same syntax, and dates have source text
	}
	brackets := "[]"
	if n.Kind == Map {
		brackets = "{}"
	}
	out = append(out, brackets[0])
	for i, item := range n.Items {
		if i > 0 {
			out = append(out, ", "...)
		}
		if n.Kind == Map {
			out = appendTOMLAssignment(out, n.Keys[i], item)
		} else {
			out = appendTOMLValue(out, item)
		}
	}
	return append(out, brackets[1])
}

// appendTOMLTable appends the body of a table. prefix is empty, or the table's name and a dot.
func appendTOMLTable(out, prefix []byte, n *Node) []byte {
	var sections []int
	for i, key := range n.Keys {
		item := n.Items[i]
		if item.raw == nil && (item.Kind == Map || len(item.Items) > 0 &&
			!slices.ContainsFunc(item.Items, func(e *Node) bool { return e.Kind != Map })) {
			sections = append(sections, i)
		} else {
			out = append(appendTOMLAssignment(out, key, item), '\n')
		}
	}
	for _, i := range sections {
		name := appendTOMLKey(slices.Clone(prefix), n.Keys[i])
		header, tables := "\n[%s]\n", n.Items[i:i+1]
		if n.Items[i].Kind == List {
			header, tables = "\n[[%s]]\n", n.Items[i].Items
		}
		for _, table := range tables {
			out = appendTOMLTable(fmt.Appendf(out, header, name), append(name, '.'), table)
		}
	}
	return out
}
