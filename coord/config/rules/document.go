package rules

import (
	"errors"
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/tiers"
)

// Format is the syntax of the documents that a rule checks.
type Format string

const (
	JSON Format = "json"
	YAML Format = "yaml"
	TOML Format = "toml"
	// DotEnv is NAME=value lines. All values are strings. It is never detected automatically.
	DotEnv Format = "dotenv"
	// Text disables parsing: a rule's CEL checks receive the raw text as the variable "value".
	Text Format = "text"
)

func (f Format) known() bool {
	return f == "" || f == JSON || f == YAML || f == TOML || f == DotEnv || f == Text
}

// input is a value under validation.
type input struct {
	text  []byte             // UTF-8 with LF line endings
	doc   *document.Document // nil if the value is not parsed
	value any                // doc.Value(), or the text
}

// read prepares a znode's data for validation. It parses the data only if the parse argument is
// true.
func read(data []byte, f Format, parse bool) (input, *tiers.ValueError) {
	text, err := document.ReadText(data)
	if err != nil {
		return input{}, valueError(err)
	}
	if !parse || f == Text {
		return input{text: text, value: string(text)}, nil
	}
	d, err := document.Parse(data, document.Format(f))
	switch {
	case err != nil:
	case d.Ambiguity != nil:
		err = d.Ambiguity
	case d.Root.Depth() > maxDepth:
		err = fmt.Errorf("the value has more than %d levels of nesting", maxDepth)
	default:
		return input{text, d, d.Value()}, nil
	}
	return input{}, valueError(err)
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
