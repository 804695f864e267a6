package document

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/text/textfile"
)

type jsonParser struct {
	lineCounter
	doc    *Document
	tokens *jsontext.Decoder
}

func parseJSON(d *Document) (err error) {
	end := len(bytes.TrimRight(d.text, " \t\n"))
	if end == 0 {
		return nil
	}
	p := jsonParser{lineCounter{text: d.text}, d, jsontext.NewDecoder(bytes.NewBuffer(d.text),
		jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))}
	d.Root, err = p.parseValue(0)
	offset := p.nextOffset()
	if err == nil {
		if _, err = p.tokens.ReadToken(); errors.Is(err, io.EOF) {
			return nil
		}
		err = errors.New("unexpected data after the end of the document")
	}
	e := &Error{Err: err}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		offset, e.Err = int(syntax.ByteOffset), syntax.Err
		e.Key = KeyPath(slices.Collect(syntax.JSONPointer.Tokens()))
	}
	e.Line = textfile.LineAt(d.text, min(offset, end))
	return e
}

// nextOffset returns the offset of the next token.
func (p *jsonParser) nextOffset() int {
	return len(p.text) - len(bytes.TrimLeft(p.text[p.tokens.InputOffset():], " \t\n,:"))
}

func (p *jsonParser) parseValue(depth int) (*Node, error) {
	if depth > maxDepth {
		return nil, errDepth
	}
	start := p.nextOffset()
	token, err := p.tokens.ReadToken()
	if err != nil {
		return nil, err
	}
	n := &Node{Line: p.lineAt(start)}
	switch token.Kind() {
	case '"':
		n.Kind, n.Text = String, token.String()
		n.value = n.Text
	case 't', 'f':
		n.Kind, n.Text, n.value = Bool, token.String(), token.Bool()
	case '0':
		n.Kind, n.Text = Number, token.String()
		var overflow error
		if n.value, overflow = parseDecimal(n.Text); overflow != nil {
			p.noteAmbiguity(n.Line, errors.New("number out of range"))
		}
	case '[':
		n.Kind = List
		err = p.parseItems(n, ']', depth)
	case '{':
		n.Kind = Map
		err = p.parseItems(n, '}', depth)
	}
	n.start, n.raw = start, p.text[start:p.tokens.InputOffset()]
	return n, err
}

func (p *jsonParser) parseItems(n *Node, closing jsontext.Kind, depth int) error {
	for p.tokens.PeekKind() != closing {
		key, line := "", p.lineAt(p.nextOffset())
		if n.Kind == Map {
			token, err := p.tokens.ReadToken()
			if err != nil {
				return err
			}
			key = token.String()
		}
		item, err := p.parseValue(depth + 1)
		if err != nil {
			return err
		}
		item.Line = line
		if n.Kind == List {
			n.Items = append(n.Items, item)
		} else if n.set(key, item) {
			p.noteAmbiguity(line, errDuplicate)
		}
	}
	_, err := p.tokens.ReadToken()
	return err
}

func (p *jsonParser) noteAmbiguity(line int, err error) {
	if p.doc.Ambiguity == nil {
		key := KeyPath(slices.Collect(p.tokens.StackPointer().Tokens()))
		p.doc.Ambiguity = &Error{Format: JSON, Line: line, Key: key, Err: err}
	}
}

// appendJSON appends n as compact JSON. Any source text in n must be JSON.
func appendJSON(out []byte, n *Node) []byte {
	switch {
	case n.raw != nil:
		return append(out, n.raw...)
	case n.Kind == Null:
		return append(out, "null"...)
	case n.Kind == String:
		return appendQuoted(out, n.Text)
	case n.IsScalar():
		return append(out, n.Text...)
	}
	brackets := "[]"
	if n.Kind == Map {
		brackets = "{}"
	}
	out = append(out, brackets[0])
	for i, item := range n.Items {
		if i > 0 {
			out = append(out, ',')
		}
		if n.Kind == Map {
			out = append(appendQuoted(out, n.Keys[i]), ':')
		}
		out = appendJSON(out, item)
	}
	return append(out, brackets[1])
}

// appendQuoted appends a string literal that is valid in both JSON and TOML.
func appendQuoted(out []byte, s string) []byte {
	quoted, _ := jsontext.AppendQuote(nil, s) // invalid UTF-8 fails the caller's read-back check
	return append(out, bytes.ReplaceAll(quoted, []byte{0x7f}, []byte(`\u007f`))...)
}

var firstIndent = regexp.MustCompile(`\n([ \t]*)\S`)

// renderJSON formats n with the indentation of the original text.
func renderJSON(n *Node, original []byte) ([]byte, error) {
	text := appendJSON(nil, n)
	if bytes.HasSuffix(original, []byte("\n")) {
		text = append(text, '\n')
	}
	indent := firstIndent.FindSubmatch(original)
	if indent == nil {
		return text, nil
	}
	var out bytes.Buffer
	err := json.Indent(&out, text, "", string(indent[1]))
	return out.Bytes(), err
}

// digitString matches numbers that are likely to be identifiers, such as 000415 or +4930123456.
var digitString = regexp.MustCompile(`^[0+]\d+$`)

// JSON returns n as an indented JSON document with sorted keys. Numbers keep their spelling if
// JSON allows it. A leading zero or plus sign is an error, because it would be lost.
func (n *Node) JSON() ([]byte, error) {
	var invalid error
	value := n.convert(func(n *Node) any {
		switch {
		case n.Kind != Number:
		case json.Valid([]byte(n.Text)):
			return json.Number(n.Text)
		case invalid == nil && digitString.MatchString(n.Text):
			invalid = &Error{Line: n.Line, Err: fmt.Errorf(
				"%.40s is not a JSON number: quote it, or write %v", n.Text, n.value)}
		}
		return n.value
	})
	if invalid != nil {
		return nil, invalid
	}
	text, err := json.MarshalIndent(value, "", "  ")
	return append(text, '\n'), err
}

// YAMLToJSON converts a YAML file to JSON on one line, with its keys in their order. It follows
// YAML 1.2 where the library does not; see [respell].
func YAMLToJSON(data []byte) ([]byte, error) {
	text, err := ReadText(data)
	if err != nil {
		return nil, err
	}
	respelled, invalid := respell(string(text))
	d, err := Parse([]byte(respelled), YAML)
	if err = cmp.Or(err, invalid); err != nil {
		return nil, err
	}
	if err := checkJoinedKeys(d.Root); err != nil {
		return nil, err
	}
	spellAsJSON(d.Root)
	compact := jsontext.Value(appendJSON(nil, d.Root))
	err = compact.Compact() // fails for .inf and .nan
	return compact, err
}

// checkJoinedKeys rejects a mapping such as {type:string}. YAML reads it as one key without a
// value, which a JSON Schema would silently ignore.
func checkJoinedKeys(n *Node) error {
	for i, item := range n.Items {
		hasNoValue := item.Kind == Null && item.Text == ""
		if n.Kind == Map && hasNoValue && strings.Contains(n.Keys[i], ":") {
			return &Error{Line: item.Line, Err: errJoinedKey}
		}
		if err := checkJoinedKeys(item); err != nil {
			return err
		}
	}
	return nil
}

// spellAsJSON rewrites the numbers and booleans that only YAML allows, such as 0x10 and True.
func spellAsJSON(n *Node) {
	switch _, isFloat := n.value.(float64); {
	case n.Kind != Number && n.Kind != Bool, json.Valid([]byte(n.Text)):
	case isFloat && digitString.MatchString(n.Text): // such as 089, which is not octal
		n.Kind = String
	default:
		n.Text = fmt.Sprint(n.value)
	}
	for _, item := range n.Items {
		spellAsJSON(item)
	}
}
