package validation

// Decoding into a Go type is more lenient than JSON Schema and CEL: JSON and TOML keys match
// fields in any case, and scalars may be converted between strings and numbers. The guards in
// this file reject documents that would escape a constraint in one of these ways.

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/text/confparse"
)

func caseError(key, want string) error {
	return fmt.Errorf("key %.100q differs only in case from the rule's key %.100q, and applications may treat them as the same key: use the rule's spelling", key, want)
}

// foldWork returns the work of looking up a key by its folded name.
func foldWork(key string) work { return 50 + 5*work(len(key)) }

// schemaGuard rejects values that would pass one part of a JSON Schema only because a key has
// another case or a scalar has another type.
type schemaGuard struct {
	run      *schemaRun
	schema   *jsonschema.Schema
	typed    bool                                    // the schema specifies a type
	names    map[string][]string                     // the keys that the schema mentions, by folded name
	patterns map[jsonschema.Regexp]jsonschema.Regexp // case-insensitive patternProperties
}

func (c *schemaCompiler) newGuard(x *jsonschema.Schema) (*schemaGuard, error) {
	g := &schemaGuard{run: c.run, schema: x, typed: x.Types != nil, names: make(map[string][]string),
		patterns: make(map[jsonschema.Regexp]jsonschema.Regexp)}
	for _, name := range slices.Concat(x.Required, slices.Sorted(maps.Keys(x.Properties)),
		slices.Sorted(maps.Keys(x.Dependencies)), slices.Sorted(maps.Keys(x.DependentRequired)),
		slices.Sorted(maps.Keys(x.DependentSchemas))) {
		folded := document.Fold(name)
		g.names[folded] = append(g.names[folded], name)
	}
	for re := range x.PatternProperties {
		folded, err := c.pattern("(?i)" + re.String())
		if err != nil {
			return nil, err
		}
		g.patterns[re] = folded
	}
	return g, nil
}

// checkKeys returns an error if a key of the object differs only in case from one that the schema
// mentions. If several do, it reports the first in sort order.
func (g *schemaGuard) checkKeys(object map[string]any) error {
	if len(g.names)+len(g.patterns) == 0 {
		return nil
	}
	var first, want string
	for key := range object {
		g.run.spend(foldWork(key))
		if name := g.intendedName(key); name != "" && (want == "" || key < first) {
			first, want = key, name
		}
	}
	if want != "" {
		return caseError(first, want)
	}
	return nil
}

// intendedName returns the schema's property name or pattern that the given key matches only if
// case is ignored, or "" if there is none.
func (g *schemaGuard) intendedName(key string) (name string) {
	if names := g.names[document.Fold(key)]; slices.Contains(names, key) {
		return ""
	} else if len(names) > 0 {
		return names[0]
	}
	for exact, folded := range g.patterns {
		if exact.MatchString(key) {
			return ""
		} else if folded.MatchString(key) {
			name = max(name, exact.String())
		}
	}
	return name
}

// check returns an error if an application could decode v into a value that the schema forbids, for
// example by converting a string to a number. Types are not checked if the schema specifies them
// explicitly.
func (g *schemaGuard) check(v any, in input) error {
	switch x := g.schema; v := v.(type) {
	case map[string]any:
		if in.foldsCase() {
			return g.checkKeys(v)
		}
	case string:
		bounded := x.Minimum != nil || x.Maximum != nil || x.ExclusiveMinimum != nil ||
			x.ExclusiveMaximum != nil || x.MultipleOf != nil
		if !g.typed && bounded && isNumeric(v) {
			return fmt.Errorf("the schema's numeric limits cannot check the string %.40q: write a number", v)
		}
	case bool, int64, uint64, float64:
		if !g.typed && (x.Pattern != nil || x.MinLength != nil || x.MaxLength != nil) {
			return fmt.Errorf("the schema's string constraints cannot check %v: quote the value", v)
		}
	}
	return nil
}

func isNumeric(s string) bool {
	_, notFloat := strconv.ParseFloat(s, 64)
	_, notDuration := confparse.ParseDuration(s)
	return notFloat == nil || notDuration == nil
}

// celGuard detects when an expression looks up a key that the document also has in different letter
// case. Each guard is used for one document.
type celGuard struct {
	enabled bool            // applications may ignore the case of the document's keys
	words   map[string]bool // of the expression being evaluated
	err     error           // the first violation
}

func (g *celGuard) checkLookup(m *documentMap, name string) {
	if !g.enabled || g.err != nil {
		return
	}
	// Skip the letter-case check for a key that exists but does not appear in the CEL expression's
	// text: the expression must have obtained it by iterating over the map.
	_, found := m.entries[name]
	if found && !g.words[name] {
		return
	}

	if m.folded == nil {
		m.folded = make(map[string][]string, len(m.entries))
		for k := range m.entries {
			m.evaluation.spend(foldWork(k))
			folded := document.Fold(k)
			m.folded[folded] = append(m.folded[folded], k)
		}
	}
	m.evaluation.spend(foldWork(name))
	for _, other := range m.folded[document.Fold(name)] {
		if other != name && !(found && g.words[other]) {
			g.err = caseError(other, name)
			return
		}
	}
}

var wordPattern = regexp.MustCompile(`[\pL\pN_]+`)

func wordsOf(expression string) map[string]bool {
	words := make(map[string]bool)
	for _, word := range wordPattern.FindAllString(expression, -1) {
		words[word] = true
	}
	return words
}
