package rules

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// Rule says which values are good. Each part that is set must agree.
type Rule struct {
	// Format that the documents must have. Empty: JSON, YAML or TOML, whichever a document looks
	// like.
	Format Format `json:"format,omitempty"`
	// Schema is a JSON Schema for the document, in one piece. Formats such as "hostname" are
	// checked.
	Schema json.RawMessage `json:"schema,omitempty"`
	Checks []Check         `json:"checks,omitempty"`
}

// Check is a condition in CEL, the Common Expression Language.
type Check struct {
	// CEL is an expression that is true for a good value. It may use value, the document; text, the
	// value as it is written; and path, that of the znode.
	CEL string `json:"cel"`
	// Message tells people what is wrong when it is not true. Empty: the expression itself.
	Message string `json:"message,omitempty"`
}

// Limits of rules, and of the values that have one.
const (
	MaxRule   = 256 << 10 // bytes of a rule as it is stored
	MaxChecks = 32
	MaxValue  = 1 << 20 // bytes
	maxDepth  = 200     // levels of a document
)

// encode returns what is stored.
func (r *Rule) encode() ([]byte, error) {
	b, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("the schema is no JSON: %w", err)
	}
	if len(b) > MaxRule {
		return nil, fmt.Errorf("the rule has %d bytes, and %d is the limit", len(b), MaxRule)
	}
	return b, nil
}

// Decode reads a rule as it is stored, at tiers.RulePath.
func Decode(data []byte) (r Rule, err error) {
	if len(data) > MaxRule {
		return r, fmt.Errorf("%d bytes, and %d is the limit", len(data), MaxRule)
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("this is no rule: %w: write rules with \"strata config rule set\"", err)
	}
	return r, nil
}

// Checker is a rule that is ready for use. It may be used concurrently.
type Checker struct {
	prefix string
	format Format
	schema *schema // nil: none
	checks []*condition
	// document: the value is read as one; else only its text counts
	document bool
}

var errNothing = errors.New("the rule says nothing: give it a schema, a check or a format")

// Compile makes a rule for the values at prefix and below ready. Its errors say what is wrong with
// the rule.
func Compile(prefix string, r Rule) (*Checker, error) {
	c := &Checker{prefix: prefix, format: r.Format, document: r.Format != "" && r.Format != Text}
	switch {
	case !r.Format.known():
		return nil, fmt.Errorf("format %q: want json, yaml, toml, dotenv or text", r.Format)
	case len(r.Checks) > MaxChecks:
		return nil, fmt.Errorf("%d checks: a rule has at most %d", len(r.Checks), MaxChecks)
	case r.Format == "" && len(r.Schema) == 0 && len(r.Checks) == 0:
		return nil, errNothing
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

// Check tells whether the rule allows a value at path. Error: a *tiers.ValueError.
func (c *Checker) Check(path string, value []byte) error {
	bad := c.check(path, value)
	if bad == nil {
		return nil
	}
	bad.Rule = c.prefix
	return bad
}

// TooLarge says that a value has more than MaxValue bytes, below a prefix that has a rule. Rules
// refuse such values, whatever they say.
func TooLarge(prefix string, size int64) *tiers.ValueError {
	return &tiers.ValueError{Rule: prefix, Reason: fmt.Sprintf("it has %d bytes, and rules check "+
		"values of %d at most: keep it at a path without a rule", size, MaxValue)}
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
