package rules

import (
	"encoding/json"
	"fmt"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/recipe/validation"
)

// Rule is a validation rule for configuration values. A value must satisfy every field that is set.
type Rule struct {
	// Format is the required document syntax. If it is empty, JSON, YAML and TOML are detected
	// automatically.
	Format Format `json:"format,omitempty"`
	// Schema is a self-contained JSON Schema for the document. String formats such as "hostname"
	// are enforced.
	Schema json.RawMessage `json:"schema,omitempty"`
	Checks []Check         `json:"checks,omitempty"`
}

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

// Check is a validation condition written in CEL, the Common Expression Language.
type Check struct {
	// CEL is an expression that must evaluate to true. It can use the variables value (the parsed
	// document), text (the raw document) and path (the znode's path).
	//
	// Unlike in standard CEL, arithmetic accepts an integer with a double, and a division by a
	// number of the document keeps its fraction. "x != CONSTANT" is also false if x differs from the
	// constant only by quotes, or if x is null and the constant is zero or empty.
	CEL string `json:"cel"`
	// Message is the error text for a failed check. If it is empty, the expression is shown
	// instead.
	Message string `json:"message,omitempty"`
}

// These constants limit rules and the values that they cover.
const (
	MaxRule   = validation.MaxRule   // maximum size of an encoded rule: 256 KiB
	MaxChecks = validation.MaxChecks // maximum number of checks in a rule: 32
	MaxValue  = validation.MaxValue  // maximum size of a validated value: 1 MiB
)

// encode returns the rule in its stored JSON form.
func (r *Rule) encode() ([]byte, error) {
	b, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("the schema is not valid JSON: %w", err)
	}
	if len(b) > MaxRule {
		return nil, fmt.Errorf("the validation rule is too large: %d bytes, the limit is %d", len(b), MaxRule)
	}
	return b, nil
}

func (r *Rule) toInternal() validation.Rule {
	rule := validation.Rule{Format: document.Format(r.Format), Schema: r.Schema}
	for _, c := range r.Checks {
		rule.Checks = append(rule.Checks, validation.Check(c))
	}
	return rule
}

// Checker is a compiled rule. It is safe for concurrent use.
type Checker struct{ compiled validation.Checker }

// Compile compiles a rule for the values at and below prefix. It returns an error if the rule is
// invalid. It accepts every rule that a cluster may have stored, including those that [Set] refuses
// as new rules.
func Compile(prefix string, r Rule) (*Checker, error) {
	c, err := validation.CompileStored(prefix, r.toInternal())
	if err != nil {
		return nil, err
	}
	return &Checker{*c}, nil
}

// Check validates a value for path. It returns a *tiers.ValueError if the rule rejects the value.
func (c *Checker) Check(path string, value []byte) error {
	return c.compiled.Check(&validation.Value{Path: path, Data: value}, new(validation.Budget))
}
