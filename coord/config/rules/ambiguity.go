package rules

// Decoding into a Go type is more lenient than JSON Schema and CEL: JSON and TOML keys match
// fields in any case, and scalars may be converted between strings and numbers. The guards in
// this file reject documents that would escape a constraint in one of these ways.

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/strata-coord/strata/internal/confparse"
	"github.com/strata-coord/strata/internal/document"
)

func caseError(key, want string) error {
	return fmt.Errorf("key %.100q differs only in case from the rule's key %.100q, and applications may treat them as the same key: use the rule's spelling", key, want)
}

// schemaGuard rejects values that would pass one part of a JSON Schema only because a key has
// another case or a scalar has another type.
type schemaGuard struct {
	schema   *jsonschema.Schema
	names    map[string][]string   // the keys that the schema mentions, by folded name
	patterns map[*pattern]*pattern // patternProperties and their case-insensitive forms
}

func newSchemaGuard(x *jsonschema.Schema) (*schemaGuard, error) {
	g := &schemaGuard{x, make(map[string][]string), make(map[*pattern]*pattern)}
	for _, name := range slices.Concat(x.Required, slices.Sorted(maps.Keys(x.Properties)),
		slices.Sorted(maps.Keys(x.Dependencies)), slices.Sorted(maps.Keys(x.DependentRequired)),
		slices.Sorted(maps.Keys(x.DependentSchemas))) {
		folded := document.Fold(name)
		g.names[folded] = append(g.names[folded], name)
	}
	for re := range x.PatternProperties {
		if p, ok := re.(*pattern); ok {
			folded, err := regexp.Compile("(?i)" + p.String())
			if err != nil {
				return nil, err
			}
			g.patterns[p] = &pattern{folded, p.s, p.size}
		}
	}
	return g, nil
}

// checkKeys returns an error if a key of the object differs only in case from one that the schema
// mentions. If several do, it reports the first in sort order.
func (g *schemaGuard) checkKeys(object map[string]any, spend func(steps int)) error {
	if len(g.names)+len(g.patterns) == 0 {
		return nil
	}
	var first, want string
	for key := range object {
		spend(len(key) / 64)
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
func (g *schemaGuard) check(v any, in input, spend func(steps int)) error {
	switch x := g.schema; v := v.(type) {
	case map[string]any:
		if in.foldsCase() {
			return g.checkKeys(v, spend)
		}
	case string:
		bounded := x.Minimum != nil || x.Maximum != nil || x.ExclusiveMinimum != nil ||
			x.ExclusiveMaximum != nil || x.MultipleOf != nil
		if x.Types == nil && bounded && isNumeric(v) {
			return fmt.Errorf("the schema's numeric limits cannot check the string %.40q: write a number", v)
		}
	case bool, int64, uint64, float64:
		if x.Types == nil && (x.Pattern != nil || x.MinLength != nil || x.MaxLength != nil) {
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

// celGuard is a CEL type adapter that detects when an expression looks up a key that the document
// also has in different letter case. Each guard is used for one document.
type celGuard struct {
	words map[string]bool                 // of the expression being evaluated
	keys  map[uintptr]map[string][]string // for each map, its keys by folded name
	err   error                           // the first violation
}

// NativeToValue implements types.Adapter.
func (g *celGuard) NativeToValue(v any) ref.Val {
	switch v := v.(type) {
	case map[string]any:
		return &guardedMap{types.NewStringInterfaceMap(g, v), g, v}
	case []any:
		return types.NewDynamicList(g, v)
	}
	return types.DefaultTypeAdapter.NativeToValue(v)
}

type guardedMap struct {
	traits.Mapper
	guard  *celGuard
	object map[string]any
}

func (m *guardedMap) Find(key ref.Val) (ref.Val, bool) {
	m.checkLookup(key)
	return m.Mapper.Find(key)
}

func (m *guardedMap) Get(key ref.Val) ref.Val {
	m.checkLookup(key)
	return m.Mapper.Get(key)
}

func (m *guardedMap) Contains(key ref.Val) ref.Val {
	m.checkLookup(key)
	return m.Mapper.Contains(key)
}

func (m *guardedMap) IsZeroValue() bool { return len(m.object) == 0 }

func (m *guardedMap) checkLookup(key ref.Val) {
	g := m.guard
	name, isString := key.Value().(string)
	_, found := m.object[name]
	// Skip the letter-case check for a key that exists but does not appear in the CEL expression's
	// text: the expression must have obtained it by iterating over the map.
	if !isString || g.err != nil || found && !g.words[name] {
		return
	}
	id := reflect.ValueOf(m.object).Pointer()
	if g.keys[id] == nil {
		g.keys[id] = make(map[string][]string, len(m.object))
		for k := range m.object {
			folded := document.Fold(k)
			g.keys[id][folded] = append(g.keys[id][folded], k)
		}
	}
	for _, other := range g.keys[id][document.Fold(name)] {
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
