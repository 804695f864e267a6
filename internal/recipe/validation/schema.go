package validation

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/tiers"
)

// schema is a compiled JSON Schema whose validations count their work; see gate.
type schema struct {
	root *jsonschema.Schema

	// mu serializes validations, because the library passes no state of ours to its hooks.
	mu  sync.Mutex
	run schemaRun
}

// schemaRun is the state of one validation.
type schemaRun struct {
	input  input
	left   work
	frame  frame // of the subschema that is being applied
	visits int   // the number of gates entered
	kept   int   // the approximate number of errors that the library holds
	// ambiguity is the first error about a key's case or a scalar's type; see schemaGuard. It
	// bypasses the library, where the keywords "not" or "if" could turn it into success.
	ambiguity error
}

// spend counts work. At the limit it exits the validation's goroutine, because the library cannot
// be canceled.
func (r *schemaRun) spend(w work) {
	r.left -= w
	if r.left < 0 {
		runtime.Goexit()
	}
}

// check validates a document, and subtracts the work from left. It returns the first violation, or
// nil.
func (s *schema) check(in input, left *work) *tiers.ValueError {
	const startWork = 3000
	s.mu.Lock()
	defer s.mu.Unlock()
	s.run = schemaRun{input: in, left: *left - startWork}
	defer func() { s.run = schemaRun{} }()

	err := errCheckWork // remains if spend exits the goroutine
	var running sync.WaitGroup
	running.Go(func() {
		defer recoverLibraryPanic(&err)
		err = s.root.Validate(in.value)
	})
	running.Wait()
	*left = s.run.left

	if violations, ok := errors.AsType[*jsonschema.ValidationError](err); ok {
		return firstViolation(violations, in)
	}
	if err = cmp.Or(err, s.run.ambiguity); err != nil {
		return valueError(err)
	}
	return nil
}

// recoverLibraryPanic converts a panic to an error. It must be deferred directly. A client resends
// its request after a failover, so a panic would otherwise crash every member in turn.
func recoverLibraryPanic(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("the JSON Schema library panicked: %v", cause)
	}
}

// schemaURL is the placeholder URL under which a rule's schema is compiled. Changing it would
// change how the references of stored rules resolve; see checkReference.
const schemaURL = "strata:rule"

// schemaCompiler holds the state of one schema's compilation.
type schemaCompiler struct {
	source     any     // the schema as a JSON value
	budget     *Budget // nil for a stored rule
	run        *schemaRun
	patterns   map[string]*schemaPattern
	subschemas map[*jsonschema.Schema]*subschema
}

func compileSchema(text json.RawMessage, b *Budget) (_ *schema, err error) {
	defer recoverLibraryPanic(&err)
	source, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	if err := b.spendCompiling(schemaCompileWork(source)); err != nil {
		return nil, err
	}

	s := &schema{}
	c := &schemaCompiler{source: source, budget: b, run: &s.run,
		patterns:   make(map[string]*schemaPattern),
		subschemas: make(map[*jsonschema.Schema]*subschema)}
	library := jsonschema.NewCompiler()
	library.UseLoader(noLoader{})
	library.AssertFormat()
	library.UseRegexpEngine(c.pattern)
	if err := library.AddResource(schemaURL, source); err != nil {
		return nil, err
	}
	root, err := library.Compile(schemaURL)
	if err != nil {
		// The library reports an exhausted budget as an invalid pattern.
		return nil, cmp.Or(b.spendCompiling(0), explainCompileError(err))
	}
	s.root = root
	if !acceptsAll(root) {
		s.root, err = c.addGate(root, required)
	}
	return s, err
}

func explainCompileError(err error) error {
	var invalid *jsonschema.SchemaValidationError
	var violations *jsonschema.ValidationError
	if !errors.As(err, &invalid) || !errors.As(invalid.Err, &violations) {
		return err
	}
	first := findings(violations, 1)[0]
	return fmt.Errorf("%s: %s", cmp.Or(document.KeyPath(first.key), "top level"), first.text())
}

// pattern compiles one of the schema's regular expressions. The library requests each one several
// times.
func (c *schemaCompiler) pattern(text string) (jsonschema.Regexp, error) {
	if c.patterns[text] == nil {
		p, err := compilePattern(text, c.budget.spendCompiling)
		if err != nil {
			return nil, err
		}
		c.patterns[text] = &schemaPattern{p, text, c.run}
	}
	return c.patterns[text], nil
}

// schemaPattern is a jsonschema.Regexp that charges its matches to the running validation.
type schemaPattern struct {
	pattern *pattern
	text    string
	run     *schemaRun
}

func (p *schemaPattern) String() string { return p.text }

func (p *schemaPattern) MatchString(text string) bool {
	found, used := p.pattern.match(text, p.run.left)
	p.run.spend(used)
	return found
}

// checkRegexFormat implements "format": "regex" without compiling the value.
func (r *schemaRun) checkRegexFormat(v any) error {
	text, ok := v.(string)
	if !ok {
		return nil
	}
	r.spend(parseWork(text) / 3) // the full weight also accounts for memory that a rule keeps
	_, err := parsePattern(text)
	return err
}
