package rules

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/tiers"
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

// Check is a validation condition written in CEL, the Common Expression Language.
type Check struct {
	// CEL is an expression that must evaluate to true. It can use the variables value (the parsed
	// document), text (the raw document) and path (the znode's path).
	CEL string `json:"cel"`
	// Message is the error text for a failed check. If it is empty, the expression is shown
	// instead.
	Message string `json:"message,omitempty"`
}

// These constants limit rules and the values that they cover.
const (
	MaxRule   = 256 << 10 // maximum size of an encoded rule, in bytes
	MaxChecks = 32
	MaxValue  = 1 << 20 // maximum size of a validated value, in bytes
	maxDepth  = 200     // maximum nesting depth of a document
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

// Decode parses a rule in the form in which it is stored at tiers.RulePath.
func Decode(data []byte) (r Rule, err error) {
	if len(data) > MaxRule {
		return r, fmt.Errorf("the validation rule is too large: %d bytes, the limit is %d", len(data), MaxRule)
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("invalid rule: %w: set rules with \"strata config rule set\"", err)
	}
	return r, nil
}

// Checker is a compiled rule. It is safe for concurrent use.
type Checker struct {
	prefix string
	format Format
	schema *schema // nil if the rule has no schema
	checks []*condition
	// document is true if values must be parsed, and false if the rule checks only their text.
	document bool
}

var errEmptyRule = errors.New("the rule is empty: specify a schema, a check or a format for validation")

// Compile compiles a rule for the values at and below prefix. It returns an error if the rule is
// invalid.
func Compile(prefix string, r Rule) (*Checker, error) {
	c := &Checker{prefix: prefix, format: r.Format, document: r.Format != "" && r.Format != Text}
	switch {
	case !r.Format.known():
		return nil, fmt.Errorf("format %q: want json, yaml, toml, dotenv or text", r.Format)
	case len(r.Checks) > MaxChecks:
		return nil, fmt.Errorf("the validation rule has %d checks: the maximum per rule is %d", len(r.Checks), MaxChecks)
	case r.Format == "" && len(r.Schema) == 0 && len(r.Checks) == 0:
		return nil, errEmptyRule
	}
	if len(r.Schema) > 0 {
		var err error
		if c.schema, err = compileSchema(r.Schema); err != nil {
			return nil, fmt.Errorf("schema: %w", err)
		}
		c.document = true
	}
	for _, x := range r.Checks {
		one, err := compileCheck(x)
		if err != nil {
			return nil, fmt.Errorf("check %q: %w", x.CEL, err)
		}
		c.checks = append(c.checks, one)
		c.document = c.document || one.document
	}
	return c, nil
}

// Check validates a value for path. It returns a *tiers.ValueError if the rule rejects the value.
func (c *Checker) Check(path string, value []byte) error {
	bad := c.check(path, value)
	if bad == nil {
		return nil
	}
	bad.Rule = c.prefix
	return bad
}

// TooLarge returns the error for a value of the given size that exceeds [MaxValue]. Every rule
// rejects such values. prefix is the path of the rule.
func TooLarge(prefix string, size int64) *tiers.ValueError {
	return &tiers.ValueError{Rule: prefix, Reason: fmt.Sprintf("the value has %d bytes, and rules can validate at most %d: use a path without a rule", size, MaxValue)}
}

func (c *Checker) check(path string, value []byte) *tiers.ValueError {
	if len(value) > MaxValue {
		return TooLarge(c.prefix, int64(len(value)))
	}
	d, bad := read(value, c.format, c.document)
	if bad != nil {
		return bad
	}
	if c.schema != nil {
		if bad := c.schema.check(d); bad != nil {
			return bad
		}
	}
	return checkAll(c.checks, path, d)
}
