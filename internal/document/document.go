// Package document parses, decodes, edits and compares configuration documents.
//
// Every format is parsed into the same tree of [Node] values. Validation rules, typed bindings,
// templates and release files all read that tree, so they agree on what a document contains.
//
// Time and memory are linear in the size of the input. The YAML and TOML libraries are used only
// for syntax, because their decoders take quadratic time to detect duplicate keys.
package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/text/lazyre"
	"github.com/strata-coord/strata/internal/text/textfile"
)

// Format identifies the syntax of a document.
type Format string

// The supported formats.
const (
	JSON   Format = "json"
	YAML   Format = "yaml"
	TOML   Format = "toml"
	DotEnv Format = "dotenv"
)

const (
	maxDepth = 1000
	// These limits defend against documents that grow enormously when their YAML aliases or dotenv
	// references are expanded. Expansion may add this many nodes and bytes, plus one node and one
	// byte for each byte of input.
	maxExpandedNodes = 400_000
	maxExpandedBytes = 16 << 20
)

// foldsCase reports whether keys match struct fields case-insensitively.
func (f Format) foldsCase() bool { return f == JSON || f == TOML }

// Document is a parsed document. It is immutable and safe for concurrent use.
type Document struct {
	Root *Node
	// Syntax is the requested or detected format, except that it is JSON for a YAML document
	// that is also valid JSON.
	Syntax Format
	// Ambiguity describes the first construct that is legal but that other parsers read
	// differently, such as a duplicate JSON key. Callers that accept new documents reject it.
	Ambiguity error

	format     Format // selects struct tags and conversions
	text       []byte // UTF-8 with LF line endings
	head, foot string // YAML comments around the root

	builtNodes    int // YAML and dotenv: including those that were merged or replaced
	expandedBytes int // see Effort
}

// Parse parses data, which is UTF-8, or UTF-16 with a byte-order mark. If f is empty, Parse
// detects JSON, YAML or TOML. Invalid input yields an *Error.
func Parse(data []byte, f Format) (d *Document, err error) {
	defer finish(&f, &err)
	text, err := ReadText(data)
	if err != nil {
		return nil, err
	}
	if f == "" {
		f = detect(text)
	}
	d, err = parseText(text, f)
	if err == nil && (d.Root.Kind == Null || textfile.IsBlank(text)) {
		return nil, &Error{Err: ErrEmpty}
	}
	return d, err
}

// parseText is like Parse for normalized text, but accepts an empty document.
func parseText(text []byte, f Format) (d *Document, err error) {
	d = &Document{Root: &Node{}, Syntax: f, format: f, text: text}
	if f == YAML && json.Valid(text) {
		d.Syntax = JSON // the YAML library rejects tabs, "\/" and surrogate pairs
	}
	switch d.Syntax {
	case JSON:
		err = parseJSON(d)
	case YAML:
		err = parseYAML(d)
	case TOML:
		err = parseTOML(d)
	case DotEnv:
		err = parseDotEnv(d)
	default:
		err = unknownFormat(f)
	}
	if err != nil {
		hintNoBreakSpace(err, text)
		return nil, err
	}
	return d, nil
}

func unknownFormat(f Format) error {
	return fmt.Errorf("unknown format %q: want json, yaml, toml or dotenv", string(f))
}

// ReadText converts data to UTF-8 with LF line endings. Invalid input yields an *Error.
func ReadText(data []byte) ([]byte, error) {
	text, err := textfile.Normalize(data)
	if err == nil {
		err = textfile.CheckUTF8(text)
	}
	if at, ok := errors.AsType[*textfile.EncodingError](err); ok {
		return nil, &Error{Line: at.Line, Err: at.Err}
	} else if err != nil {
		return nil, &Error{Err: err}
	}
	return text, nil
}

// tomlLine matches a line that can start a TOML document but not a YAML mapping.
var tomlLine = lazyre.New(
	`^(\[\[?[^\[\],:]+\]\]?\s*(#.*)?|[\w.-]+\s*=.*|"[^"]*"\s*=.*|'[^']*'\s*=.*)$`)

// detect chooses a format by the first significant line. It never chooses DotEnv, which would
// accept most malformed TOML.
func detect(text []byte) Format {
	start := bytes.TrimSpace(text)
	if len(start) > 0 && (start[0] == '{' || start[0] == '[') {
		next := bytes.TrimSpace(start[1:])
		if start[0] == '{' && bytes.HasPrefix(next, []byte(`"`)) || json.Valid(text) {
			return JSON
		}
	}
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		switch {
		case len(line) == 0 || line[0] == '#':
		case tomlLine().Match(line):
			return TOML
		default:
			return YAML
		}
	}
	return YAML
}

// FoldsCase reports whether an application may match the document's keys case-insensitively.
func (d *Document) FoldsCase() bool { return d.Syntax.foldsCase() }

// copiesPerParsedByte is the number of bytes that can be copied or hashed in the time that parsing
// one byte takes.
const copiesPerParsedByte = 16

// Effort measures the work that parsing the document took, including the expansion of YAML aliases
// and dotenv references. It returns the number of nodes built and of bytes parsed. Bytes that were
// only copied count in proportion to their lower cost.
func (d *Document) Effort() (nodes, bytes int) {
	return max(d.builtNodes, d.Root.count()), len(d.text) + d.expandedBytes
}

// Value returns the document as nil, bool, int64, uint64 (only above math.MaxInt64), float64,
// string, []any and map[string]any values. Dates and dotenv values are strings.
func (d *Document) Value() any { return d.Root.convert(func(n *Node) any { return n.value }) }

// lineCounter converts non-decreasing offsets to line numbers in linear total time.
type lineCounter struct {
	text             []byte
	offset, newlines int
}

func (c *lineCounter) lineAt(offset int) int {
	if offset > c.offset {
		c.newlines += bytes.Count(c.text[c.offset:offset], []byte("\n"))
		c.offset = offset
	}
	return c.newlines + 1
}
