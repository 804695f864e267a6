package validation

import (
	"errors"
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/tiers"
)

// plainText is the format of values that are not parsed.
const plainText document.Format = "text"

const maxDepth = 200 // maximum nesting depth of a document

// These weights are the work of reading a value.
const (
	textByteWork   work = 5
	parsedByteWork work = 25
	nodeWork       work = 1500
)

func knownFormat(f document.Format) bool {
	switch f {
	case "", document.JSON, document.YAML, document.TOML, document.DotEnv, plainText:
		return true
	}
	return false
}

// Value is a value to validate. Rules with the same format share its parsed form. It is not safe
// for concurrent use.
type Value struct {
	Path string
	Data []byte

	inputs []input
}

// input is a value under validation.
type input struct {
	format document.Format    // as the rule specifies it
	text   []byte             // UTF-8 with LF line endings
	doc    *document.Document // nil if the value is not parsed
	value  any                // doc.Value(), or the text
}

// read returns the value in the given format, and charges the work of parsing it to b.
func (v *Value) read(f document.Format, b *Budget) (input, error) {
	for _, in := range v.inputs {
		if in.format == f {
			return in, nil
		}
	}
	text, err := document.ReadText(v.Data)
	if err != nil {
		return input{}, err
	}

	in := input{format: f, text: text}
	used := work(len(text)) * textByteWork
	if f == plainText {
		in.value = string(text)
	} else {
		if in.doc, err = parse(v.Data, f); err != nil {
			return input{}, err
		}
		in.value = in.doc.Value()
		nodes, bytes := in.doc.Effort()
		used += work(nodes)*nodeWork + work(bytes)*parsedByteWork
	}
	v.inputs = append(v.inputs, in)
	return in, b.spend(used)
}

func parse(data []byte, f document.Format) (*document.Document, error) {
	d, err := document.Parse(data, f)
	switch {
	case err != nil:
		return nil, err
	case d.Ambiguity != nil:
		return nil, d.Ambiguity
	case d.Root.Depth() > maxDepth:
		return nil, fmt.Errorf("the value has more than %d levels of nesting", maxDepth)
	}
	return d, nil
}

func valueError(err error) *tiers.ValueError {
	e, ok := errors.AsType[*document.Error](err)
	if !ok {
		return &tiers.ValueError{Reason: err.Error()}
	}
	reason := e.Err.Error()
	if e.Format != "" && !errors.Is(e, document.ErrEmpty) {
		reason = fmt.Sprintf("invalid %s: %s", strings.ToUpper(string(e.Format)), reason)
	}
	if errors.Is(e, document.ErrSecondDocument) {
		reason = `invalid YAML: a second YAML document: store each document in its own znode, or set the rule with "--format text" to check the unparsed text`
	}
	return &tiers.ValueError{Line: e.Line, Key: e.Key, Reason: reason}
}

// lineOf returns the line of a key or of its nearest ancestor, or 0 if the value is not parsed.
func (in input) lineOf(key []string) int {
	if in.doc == nil {
		return 0
	}
	return in.doc.Root.LineOf(key)
}

func (in input) foldsCase() bool { return in.doc != nil && in.doc.FoldsCase() }
