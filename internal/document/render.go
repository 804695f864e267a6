package document

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// renderer is one way to format a tree as text. Its result is used only if it parses back to the
// same tree.
type renderer func() ([]byte, error)

// firstFaithful tries the renderers in order, and returns the first text that parses back to the
// expected tree. This check lets renderers ignore non-local effects, such as an alias that refers
// to a changed value.
func firstFaithful(want *Node, f Format, candidates ...renderer) ([]byte, error) {
	for _, render := range candidates {
		if text, err := render(); err == nil {
			if got, err := parseText(text, f); err == nil && equal(got.Root, want) {
				return text, nil
			}
		}
	}
	return nil, errUnrepresentable
}

// render returns the text of root, preserving as much of the text of d as possible. For a new
// document, d.Root is nil.
func (d *Document) render(root *Node) ([]byte, error) {
	asYAML := func(expand bool) renderer {
		return func() ([]byte, error) {
			return emitYAML(&yaml.Node{Kind: yaml.DocumentNode, HeadComment: d.head,
				FootComment: d.foot, Content: []*yaml.Node{toYAML(root, expand)}}, d.Root == nil)
		}
	}
	candidates := []renderer{func() ([]byte, error) { return d.splice(root) }}
	switch d.Syntax {
	case JSON:
		candidates = append(candidates, func() ([]byte, error) { return renderJSON(root, d.text) })
	case TOML:
		candidates = append(candidates, func() ([]byte, error) {
			return bytes.TrimLeft(appendTOMLTable(nil, nil, root), "\n"), nil
		})
	case DotEnv:
		candidates = append(candidates,
			func() ([]byte, error) { return d.splice(detachStaleReferences(root)) },
			func() ([]byte, error) { return renderDotEnv(root), nil })
	case YAML:
	default:
		return nil, unknownFormat(d.Syntax)
	}
	if d.format == YAML {
		candidates = append(candidates, asYAML(false), asYAML(true))
	}
	return firstFaithful(root, d.format, candidates...)
}

// replacement replaces a byte range of a document.
type replacement struct {
	start, end int
	text       []byte
}

// splicer expresses the difference between two trees as replacements in the original text.
type splicer struct {
	*Document
	replacements []replacement
	// line, column and offset are a cursor that converts YAML positions to byte offsets. It only
	// advances, which keeps the total cost linear.
	line, column, offset int
}

func (d *Document) splice(root *Node) ([]byte, error) {
	s := splicer{Document: d, line: 1, column: 1}
	if d.Root == nil || !s.diff(d.Root, root) {
		return nil, errUnrepresentable
	}
	slices.SortStableFunc(s.replacements, func(a, b replacement) int {
		return cmp.Compare(a.start, b.start)
	})
	var out []byte
	copied := 0
	for _, r := range s.replacements {
		if r.start < copied {
			return nil, errUnrepresentable
		}
		out = append(append(out, d.text[copied:r.start]...), r.text...)
		copied = r.end
	}
	return append(out, d.text[copied:]...), nil
}

func (s *splicer) replace(start, end int, text []byte) {
	s.replacements = append(s.replacements, replacement{start, end, text})
}

// diff records the text replacements that turn the old node into the new one, and reports whether
// that is possible.
func (s *splicer) diff(from, to *Node) bool {
	mark := len(s.replacements)
	if from == to || !from.IsScalar() && from.Kind == to.Kind && s.diffItems(from, to) {
		return true
	}
	s.replacements = s.replacements[:mark]
	end := from.start + len(from.raw)
	switch {
	case s.Syntax == YAML:
		return s.replaceYAMLScalar(from, to)
	case from.raw == nil:
		return false
	case s.Syntax == TOML:
		s.replace(from.start, end, appendTOMLValue(nil, to))
	case s.Syntax == DotEnv:
		s.replace(from.start, end, appendDotEnvValue(nil, to))
	case bytes.Contains(from.raw, []byte("\n")):
		return false // renderJSON restores the indentation
	default:
		s.replace(from.start, end, appendJSON(nil, to))
	}
	return true
}

func (s *splicer) diffItems(from, to *Node) bool {
	if from.appendAt == 0 {
		return slices.Equal(from.Keys, to.Keys) && slices.EqualFunc(from.Items, to.Items, s.diff)
	}
	// The old map is written as one assignment per line, so keys can be added and removed by
	// editing whole lines.
	for i, item := range from.Items {
		if next := to.Get(from.Keys[i]); next == nil && item.raw != nil {
			before := bytes.TrimRight(s.text[:item.keyStart], " \t")
			s.replace(max(len(before)-1, 0), s.endOfLine(item.start+len(item.raw)), nil)
		} else if next == nil || !s.diff(item, next) {
			return false
		}
	}
	appendAssignment, end := appendTOMLAssignment, s.endOfLine(from.appendAt)
	if s.Syntax == DotEnv {
		appendAssignment = appendDotEnvAssignment
	}
	for i, key := range to.Keys {
		if from.Get(key) == nil {
			s.replace(end, end, appendAssignment([]byte("\n"), key, to.Items[i]))
		}
	}
	return true
}

func (s *splicer) endOfLine(offset int) int {
	rest, _, _ := bytes.Cut(s.text[offset:], []byte("\n"))
	return offset + len(rest)
}

// replaceYAMLScalar edits a YAML value in place. It supports only single-line scalars without
// escapes, tags or anchors, because the YAML library does not report where other values end.
func (s *splicer) replaceYAMLScalar(from, to *Node) bool {
	y := from.yaml
	if y.Kind != yaml.ScalarNode || from.fromAnchor || !to.IsScalar() {
		return false
	}
	for s.offset < len(s.text) && (s.line < y.Line || s.line == y.Line && s.column < y.Column) {
		r, size := utf8.DecodeRune(s.text[s.offset:])
		s.offset, s.column = s.offset+size, s.column+1
		if r == '\n' {
			s.line, s.column = s.line+1, 1
		}
	}
	var next yaml.Node
	initYAML(&next, to)
	old := y.Value
	switch y.Style {
	case yaml.DoubleQuotedStyle:
		old = strconv.Quote(old)
	case yaml.SingleQuotedStyle:
		old = "'" + strings.ReplaceAll(old, "'", "''") + "'"
	}
	if to.Kind == String && next.Style == 0 {
		next.Style = y.Style
	}
	text, err := emitYAML(&next, false)
	if err != nil || old == "" || bytes.Count(text, []byte("\n")) != 1 ||
		!bytes.HasPrefix(s.text[s.offset:], []byte(old)) {
		return false
	}
	s.replace(s.offset, s.offset+len(old), text[:len(text)-1])
	return true
}
