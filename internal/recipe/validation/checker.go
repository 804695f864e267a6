package validation

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/tiers"
)

// Rule is the internal form of rules.Rule, which documents the fields.
type Rule struct {
	Format document.Format `json:"format"`
	Schema json.RawMessage `json:"schema"`
	Checks []Check         `json:"checks"`
}

// Check is the internal form of rules.Check.
type Check struct {
	CEL     string `json:"cel"`
	Message string `json:"message"`
}

// These limits are published by package rules.
const (
	MaxRule   = 256 << 10
	MaxChecks = 32
	MaxValue  = 1 << 20
)

// Decode parses the stored form of a rule into a *Rule or a *rules.Rule.
func Decode(data []byte, rule any) error {
	if len(data) > MaxRule {
		return fmt.Errorf("the validation rule is too large: %d bytes, the limit is %d", len(data), MaxRule)
	}
	if err := json.Unmarshal(data, rule); err != nil {
		return fmt.Errorf("invalid rule: %w: set rules with \"strata config rule set\"", err)
	}
	return nil
}

// Checker is a compiled rule. It is safe for concurrent use.
type Checker struct {
	prefix string
	format document.Format // plainText if the rule needs no parsed document
	schema *schema         // nil if the rule has no schema
	checks []*condition
}

var errEmptyRule = errors.New("the rule is empty: specify a schema, a check or a format for validation")

// CompileStored compiles a rule that the cluster has already accepted. It must succeed for every
// rule that any release accepted, because a rule that does not compile blocks all writes below it.
func CompileStored(prefix string, r Rule) (*Checker, error) { return compile(prefix, r, nil) }

// CompileNew compiles a rule that is about to be stored. Unlike CompileStored, it limits the work,
// and refuses a schema that refers to a file.
func CompileNew(prefix string, r Rule, b *Budget) (*Checker, error) { return compile(prefix, r, b) }

// OnlyIfNew reports whether CompileStored may accept a rule that CompileNew has refused with err.
func OnlyIfNew(err error) bool {
	return errors.Is(err, errCompileWork) || errors.Is(err, errExternalReference)
}

// compile compiles a rule. b is nil if the rule is already stored.
func compile(prefix string, r Rule, b *Budget) (*Checker, error) {
	switch {
	case !knownFormat(r.Format):
		return nil, fmt.Errorf("format %q: want json, yaml, toml, dotenv or text", r.Format)
	case len(r.Checks) > MaxChecks:
		return nil, fmt.Errorf("the validation rule has %d checks: the maximum per rule is %d", len(r.Checks), MaxChecks)
	case r.Format == "" && len(r.Schema) == 0 && len(r.Checks) == 0:
		return nil, errEmptyRule
	}

	c := &Checker{prefix: prefix, format: r.Format}
	if len(r.Schema) > 0 {
		var err error
		if c.schema, err = compileSchema(r.Schema, b); err != nil {
			return nil, fmt.Errorf("schema: %w", err)
		}
	}

	parses := r.Format != "" || c.schema != nil
	for _, x := range r.Checks {
		one, err := compileCheck(x, b)
		if err != nil {
			return nil, fmt.Errorf("check %q: %w", x.CEL, err)
		}
		c.checks = append(c.checks, one)
		parses = parses || one.document
	}
	if !parses {
		c.format = plainText
	}
	return c, nil
}

// Check validates a value, and charges the work to b. It returns a *tiers.ValueError if the rule
// rejects the value or a limit is exceeded.
func (c *Checker) Check(v *Value, b *Budget) error {
	bad := c.check(v, b)
	if bad == nil {
		return nil
	}
	bad.Rule = c.prefix
	return bad
}

// TooLarge returns the error for a value that exceeds MaxValue. prefix is the path of the rule.
func TooLarge(prefix string, size int64) *tiers.ValueError {
	return &tiers.ValueError{Rule: prefix, Reason: fmt.Sprintf("the value has %d bytes, and rules can validate at most %d: use a path without a rule", size, MaxValue)}
}

func (c *Checker) check(v *Value, b *Budget) *tiers.ValueError {
	if len(v.Data) > MaxValue {
		return TooLarge(c.prefix, int64(len(v.Data)))
	}
	in, err := v.read(c.format, b)
	if err != nil {
		return valueError(err)
	}

	left := maxCheckWork
	if c.schema != nil {
		if bad := c.schema.check(in, &left); bad != nil {
			return bad
		}
	}
	if bad := checkAll(c.checks, v.Path, in, &left); bad != nil {
		return bad
	}
	if err := b.spend(maxCheckWork - left); err != nil {
		return valueError(err)
	}
	return nil
}
