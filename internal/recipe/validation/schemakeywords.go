package validation

// This file replaces the library's keywords that compare values. The library searches an enum
// linearly, converts both numbers of each comparison to fractions, and cannot count that work. Its
// "uniqueItems" is quadratic for items that differ only in signs, and panics on NaN.

import (
	"encoding/json"
	"hash/maphash"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// keywords holds the keywords that the library would check first, in the same order. If one of them
// fails, no other keyword is applied.
type keywords struct {
	never    bool // the subschema is false
	types    []string
	constant *enum // with one value
	enum     *enum
}

type enum struct {
	values     []any
	scalars    map[any]bool // by scalarKey
	containers []any
}

func newEnum(values ...any) *enum {
	e := &enum{values: values, scalars: make(map[any]bool)}
	for _, v := range values {
		if isContainer(v) {
			e.containers = append(e.containers, v)
		} else {
			e.scalars[scalarKey(v)] = true
		}
	}
	return e
}

// takeKeywords removes from x the keywords that this package implements.
func takeKeywords(x *jsonschema.Schema, r *schemaRun) keywords {
	k := keywords{never: x.Bool != nil && !*x.Bool}
	if x.Types != nil {
		k.types = x.Types.ToStrings()
	}
	if x.Enum != nil {
		k.enum = newEnum(x.Enum.Values...)
	}
	if x.Const != nil {
		k.constant = newEnum(*x.Const)
	}
	if x.UniqueItems {
		x.Extensions = append(x.Extensions, uniqueItems{r, maphash.MakeSeed()})
	}
	if x.Format != nil && x.Format.Name == "regex" {
		x.Format = &jsonschema.Format{Name: "regex", Validate: r.checkRegexFormat}
	}
	x.Types, x.Const, x.Enum, x.UniqueItems = nil, nil, nil, false
	return k
}

// check returns the first violation, or nil.
func (k *keywords) check(v any, r *schemaRun) jsonschema.ErrorKind {
	switch {
	case k.never:
		return &kind.FalseSchema{}
	case k.types != nil && !k.allowsType(v):
		return &kind.Type{Got: typeName(v), Want: k.types}
	case k.constant != nil && !k.constant.contains(v, r):
		return &kind.Const{Got: v, Want: k.constant.values[0]}
	case k.enum != nil && !k.enum.contains(v, r):
		return &kind.Enum{Got: v, Want: k.enum.values}
	}
	return nil
}

// allow reports whether check would succeed, without allocating an error.
func (k *keywords) allow(v any, r *schemaRun) bool {
	const allowWork = 30
	r.spend(allowWork)
	return !k.never && (k.types == nil || k.allowsType(v)) &&
		(k.constant == nil || k.constant.contains(v, r)) && (k.enum == nil || k.enum.contains(v, r))
}

func (k *keywords) allowsType(v any) bool {
	name := typeName(v)
	f, _ := v.(float64)
	return slices.Contains(k.types, name) ||
		name == "number" && f == math.Trunc(f) && slices.Contains(k.types, "integer")
}

func (e *enum) contains(v any, r *schemaRun) bool {
	if isContainer(v) {
		return slices.ContainsFunc(e.containers, func(c any) bool { return r.equal(v, c) })
	}
	r.spend(compareWork(v))
	return e.scalars[scalarKey(v)]
}

func typeName(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case bool:
		return "boolean"
	case string:
		return "string"
	case []any:
		return "array"
	case map[string]any:
		return "object"
	}
	return "number"
}

func isContainer(v any) bool { return typeName(v) == "array" || typeName(v) == "object" }

// length returns the number of a container's children, or 0 for a scalar.
func length(v any) int {
	list, _ := v.([]any)
	object, _ := v.(map[string]any)
	return len(list) + len(object)
}

// decimal is the number digits × 10^exponent. The digits have no leading or trailing zeros.
type decimal struct {
	negative bool
	digits   string
	exponent int64
}

func parseDecimal(text string) decimal {
	text, negative := strings.CutPrefix(text, "-")
	var exponent int64
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		exponent, _ = strconv.ParseInt(text[i+1:], 10, 32) // saturates
		text = text[:i]
	}
	whole, fraction, _ := strings.Cut(text, ".")
	padded := strings.TrimLeft(whole+fraction, "0")
	digits := strings.TrimRight(padded, "0")
	if digits == "" {
		return decimal{}
	}
	return decimal{negative, digits, exponent + int64(len(padded)-len(digits)-len(fraction))}
}

// key returns the number as an int64 if it is one, and otherwise d.
func (d decimal) key() any {
	const maxInt64Exponent = 18
	if d.exponent < 0 || d.exponent > maxInt64Exponent {
		return d
	}
	text := "0" + d.digits + strings.Repeat("0", int(d.exponent))
	if d.negative {
		text = "-" + text
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	return d
}

// scalarKey returns a form of a scalar that can be compared with ==. The numbers 1 and 1.0 have the
// same key. NaN and the infinities equal nothing.
func scalarKey(v any) any {
	switch v := v.(type) {
	case json.Number:
		return parseDecimal(string(v)).key()
	case uint64:
		return parseDecimal(strconv.FormatUint(v, 10)).key()
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return math.NaN()
		}
		return parseDecimal(strconv.FormatFloat(v, 'e', -1, 64)).key()
	}
	return v
}

// compareWork returns the work of comparing or hashing v, without its children.
func compareWork(v any) work {
	const valueWork, numberWork = 7, 150
	switch v := v.(type) {
	case string:
		return valueWork + work(len(v)/16)
	case json.Number:
		return numberWork + work(len(v))
	case uint64, float64:
		return numberWork
	}
	return valueWork
}

func (r *schemaRun) equal(a, b any) bool {
	r.spend(min(compareWork(a), compareWork(b)))
	switch a := a.(type) {
	case string:
		b, ok := b.(string)
		return ok && a == b
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, r.equal)
	case map[string]any:
		b, ok := b.(map[string]any)
		if !ok || len(a) != len(b) {
			return false
		}
		for key, x := range a {
			r.spend(keyWork + work(len(key)/16))
			if y, ok := b[key]; !ok || !r.equal(x, y) {
				return false
			}
		}
		return true
	}
	if typeName(a) != typeName(b) {
		return false
	}
	r.spend(compareWork(b))
	return scalarKey(a) == scalarKey(b)
}

// uniqueItems is a jsonschema.SchemaExt for the keyword of that name.
type uniqueItems struct {
	run  *schemaRun
	seed maphash.Seed
}

func (u uniqueItems) Validate(ctx *jsonschema.ValidatorContext, v any) {
	// Short lists are compared in pairs, because a comparison stops at the first difference.
	const maxUnhashed, itemWork = 20, 150
	items, _ := v.([]any)
	earlier := make(map[uint64][]int)
	for i, item := range items {
		u.run.spend(itemWork)
		var hash uint64
		if len(items) > maxUnhashed {
			hash = u.hash(item)
		}
		for _, j := range earlier[hash] {
			if u.run.equal(item, items[j]) {
				ctx.AddError(&kind.UniqueItems{Duplicates: [2]int{j, i}})
				return
			}
		}
		earlier[hash] = append(earlier[hash], i)
	}
}

func (u uniqueItems) hash(v any) (sum uint64) {
	const hashWork = 20
	u.run.spend(hashWork + compareWork(v))
	switch v := v.(type) {
	case []any:
		sum = 1 // distinguishes an empty list from an empty object
		for _, item := range v {
			sum = maphash.Comparable(u.seed, [2]uint64{sum, u.hash(item)})
		}
		return sum
	case map[string]any:
		for key, item := range v {
			sum += maphash.Comparable(u.seed, [2]uint64{u.hash(key), u.hash(item)})
		}
		return sum
	}
	return maphash.Comparable(u.seed, scalarKey(v))
}
