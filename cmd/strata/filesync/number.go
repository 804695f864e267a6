package filesync

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"text/template"
)

// spelledNumber is a number, such as 1.10 or 000415, that prints as it was written but computes and
// compares by value.
type spelledNumber struct {
	text  string
	value any
}

func (n spelledNumber) String() string { return n.text }

func (n spelledNumber) Format(f fmt.State, verb rune) {
	arg := n.value
	if strings.ContainsRune("vsq", verb) {
		arg = n.text
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), arg)
}

func (n spelledNumber) MarshalJSON() ([]byte, error) { return json.Marshal(n.value) }

func (n spelledNumber) MarshalYAML() (any, error) { return n.value, nil }

// addSpellings replaces the numbers in a decoded document, in place, with spelledNumbers that print
// as they were written. Zero stays a plain number, because a struct is always true in a template
// condition.
func addSpellings(value, spelled any) any {
	switch spelled := spelled.(type) {
	case json.Number:
		if nonzero, _ := template.IsTrue(value); nonzero {
			return spelledNumber{string(spelled), value}
		}
	case []any:
		list, _ := value.([]any)
		for i := range list {
			list[i] = addSpellings(list[i], spelled[i])
		}
	case map[string]any:
		dict, _ := value.(map[string]any)
		for key := range dict {
			dict[key] = addSpellings(dict[key], spelled[key])
		}
	}
	return value
}

func stripSpelling(v any) any {
	if n, ok := v.(spelledNumber); ok {
		return n.value
	}
	return v
}

// adaptNumberFunctions makes the template functions for arithmetic and comparison accept integers,
// floats and spelledNumbers alike.
func adaptNumberFunctions(f template.FuncMap) {
	for name := range strings.FieldsSeq("int int64 float64 add add1 sub mul div mod addf add1f subf mulf divf biggest max min maxf minf ceil floor round kindOf kindIs typeOf typeIs") {
		f[name] = withPlainArguments(reflect.ValueOf(f[name]))
	}
	for _, name := range []string{"ne", "lt", "le", "gt", "ge"} {
		f[name] = newComparison(name)
	}
	f["has"], f["mustHas"] = hasItem, hasItem
	f["without"], f["mustWithout"] = omitItems, omitItems
	f["printf"] = formatNumbers
	equal := newComparison("eq")
	f["eq"] = func(a, b any, more ...any) (bool, error) {
		for _, other := range append([]any{b}, more...) {
			if ok, err := equal(a, other); ok || err != nil {
				return ok, err
			}
		}
		return false, nil
	}
}

// equalItems is reflect.DeepEqual, except that two numbers compare by value.
func equalItems(a, b any) bool {
	a, b = stripSpelling(a), stripSpelling(b)
	if x, y := reflect.ValueOf(a), reflect.ValueOf(b); x.CanInt() && y.CanInt() {
		return x.Int() == y.Int()
	}
	return reflect.DeepEqual(promoteInteger(a, b), promoteInteger(b, a))
}

func hasItem(item, list any) (bool, error) {
	if list == nil {
		return false, nil
	}
	rest, err := omitItems(list, item)
	return err == nil && len(rest) < reflect.ValueOf(list).Len(), err
}

func omitItems(list any, omit ...any) ([]any, error) {
	items := reflect.ValueOf(list)
	if items.Kind() != reflect.Slice && items.Kind() != reflect.Array {
		return nil, fmt.Errorf("the template function needs a list, but got %T", stripSpelling(list))
	}
	rest := []any{}
	for i := range items.Len() {
		item := items.Index(i).Interface()
		if !slices.ContainsFunc(omit, func(other any) bool { return equalItems(item, other) }) {
			rest = append(rest, item)
		}
	}
	return rest, nil
}

// formatNumbers is fmt.Sprintf, except that float verbs accept integers. Users' stored templates
// print integers with "%.0f", because JSON numbers are floats in most template engines.
func formatNumbers(format string, args ...any) string {
	verbs, probes := make([]verbRecorder, len(args)), make([]any, len(args))
	for i := range probes {
		probes[i] = &verbs[i]
	}
	fmt.Fprintf(io.Discard, format, probes...)
	for i, verb := range verbs {
		if strings.ContainsRune("eEfFgG", rune(verb)) {
			args[i] = promoteInteger(stripSpelling(args[i]), 0.0)
		}
	}
	return fmt.Sprintf(format, args...)
}

// verbRecorder is a fmt.Formatter that records which verb, such as %d or %f, it is formatted with.
type verbRecorder rune

func (r *verbRecorder) Format(_ fmt.State, verb rune) { *r = verbRecorder(verb) }

// withPlainArguments wraps fn so that spelledNumber arguments are converted to plain numbers.
func withPlainArguments(fn reflect.Value) any {
	return reflect.MakeFunc(fn.Type(), func(args []reflect.Value) []reflect.Value {
		if last := len(args) - 1; fn.Type().IsVariadic() {
			rest := args[last]
			args = args[:last]
			for i := range rest.Len() {
				args = append(args, rest.Index(i))
			}
		}
		for i, arg := range args {
			if n, ok := arg.Interface().(spelledNumber); ok {
				args[i] = reflect.ValueOf(n.value)
			}
		}
		return fn.Call(args)
	}).Interface()
}

// newComparison wraps the named text/template comparison, such as lt, so that it can compare an
// integer with a float: a configuration value may change from 1 to 1.5. The wrapper executes a
// small template, because text/template does not export its built-in functions.
func newComparison(name string) func(a, b any) (bool, error) {
	var builtin *template.Template
	return func(a, b any) (_ bool, err error) {
		if builtin == nil {
			if builtin, err = template.New(name).Parse("{{" + name + " .A .B}}"); err != nil {
				return false, err
			}
		}
		a, b = stripSpelling(a), stripSpelling(b)
		var out strings.Builder
		err = builtin.Execute(&out, struct{ A, B any }{promoteInteger(a, b), promoteInteger(b, a)})
		return out.String() == "true", err
	}
}

// promoteInteger converts v to a float if it is an integer and other is a float.
func promoteInteger(v, other any) any {
	if n := reflect.ValueOf(v); reflect.ValueOf(other).CanFloat() && (n.CanInt() || n.CanUint()) {
		return n.Convert(reflect.TypeFor[float64]()).Float()
	}
	return v
}
