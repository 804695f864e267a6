package validation

import (
	"slices"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// elementWork is the work of visiting or comparing one element of a CEL list or map.
const elementWork work = 30

// convert returns a part of the document as a CEL value.
func (e *evaluation) convert(v any) ref.Val {
	const convertWork = 100
	e.left -= convertWork
	switch v := v.(type) {
	case map[string]any:
		entries := make(map[string]any, len(v))
		for key, item := range v {
			entries[key] = e.convert(item)
		}
		return &documentMap{Mapper: types.NewStringInterfaceMap(types.DefaultTypeAdapter, entries),
			evaluation: e, entries: entries}
	case []any:
		items := make([]ref.Val, len(v))
		for i, item := range v {
			items[i] = e.convert(item)
		}
		return types.NewRefValList(types.DefaultTypeAdapter, items)
	}
	return types.DefaultTypeAdapter.NativeToValue(v)
}

// documentMap is a map of the document. It counts its work, and reports lookups to the celGuard.
type documentMap struct {
	traits.Mapper
	evaluation *evaluation
	entries    map[string]any
	folded     map[string][]string // the keys by folded name; nil until the guard needs them
}

func (m *documentMap) Find(key ref.Val) (ref.Val, bool) {
	m.observeLookup(key)
	return m.Mapper.Find(key)
}

func (m *documentMap) Get(key ref.Val) ref.Val {
	m.observeLookup(key)
	return m.Mapper.Get(key)
}

func (m *documentMap) Contains(key ref.Val) ref.Val {
	m.observeLookup(key)
	return m.Mapper.Contains(key)
}

func (m *documentMap) observeLookup(key ref.Val) {
	if name, ok := key.(types.String); ok {
		m.evaluation.spend(elementWork + work(len(name)/16))
		m.evaluation.guard.checkLookup(m, string(name))
	}
}

// Iterator counts the work of copying the keys.
func (m *documentMap) Iterator() traits.Iterator {
	m.evaluation.spend(work(len(m.entries)) * elementWork)
	return m.Mapper.Iterator()
}

// Fold implements traits.Foldable, so that a loop does not copy the keys.
func (m *documentMap) Fold(f traits.Folder) { types.ToFoldableMap(m.Mapper).Fold(f) }

func (m *documentMap) IsZeroValue() bool { return len(m.entries) == 0 }

// AggregateSize implements types.AggregateSizeVisitor. The embedded map remembers its size.
func (m *documentMap) AggregateSize(s types.AggregateSizer) uint32 {
	return s.AggregateSize(m.Mapper)
}

// textLength returns the length of a string or bytes value in bytes, or else 0.
func textLength(v ref.Val) work {
	s, _ := v.(types.String)
	b, _ := v.(types.Bytes)
	return work(len(s) + len(b))
}

// listLength returns the length of a list, or else 0.
func listLength(v ref.Val) work {
	list, ok := v.(traits.Lister)
	if !ok {
		return 0
	}
	n, _ := list.Size().(types.Int)
	return work(n)
}

// equal is types.Equal, but counts its work as it proceeds. The sizes of the values would be a poor
// estimate, because most comparisons stop at the first element.
func (e *evaluation) equal(a, b ref.Val) bool {
	e.spend(elementWork + min(textLength(a), textLength(b))/32)
	switch a := a.(type) {
	case traits.Lister:
		b, ok := b.(traits.Lister)
		if !ok || a.Size() != b.Size() {
			return false
		}
		for i := range types.Int(listLength(a)) {
			if !e.equal(a.Get(i), b.Get(i)) {
				return false
			}
		}
		return true
	case traits.Mapper:
		b, ok := b.(traits.Mapper)
		if !ok || a.Size() != b.Size() {
			return false
		}
		comparison := mapComparison{evaluation: e, other: b, equal: true}
		types.ToFoldableMap(a).Fold(&comparison)
		return comparison.equal
	case *types.Optional:
		if b, ok := b.(*types.Optional); ok && a.HasValue() && b.HasValue() {
			return e.equal(a.GetValue(), b.GetValue())
		}
	}
	return types.Equal(a, b) == types.True
}

// mapComparison is a traits.Folder that stops at the first entry that another map does not have.
type mapComparison struct {
	evaluation *evaluation
	other      traits.Mapper
	equal      bool
}

func (c *mapComparison) FoldEntry(key, value any) bool {
	c.evaluation.spend(6 * elementWork)
	other, found := c.other.Find(types.DefaultTypeAdapter.NativeToValue(key))
	c.equal = found && c.evaluation.equal(types.DefaultTypeAdapter.NativeToValue(value), other)
	return c.equal
}

func (e *evaluation) contains(list traits.Lister, v ref.Val) bool {
	e.spend(elementWork)
	if found, ok := e.containsScalar(list, v); ok {
		return found
	}
	for i := range types.Int(listLength(list)) {
		if e.equal(v, list.Get(i)) {
			return true
		}
	}
	return false
}

// containsScalar is the fast path of contains, for a number or a short string. ok is false if it
// does not apply.
func (e *evaluation) containsScalar(list traits.Lister, v ref.Val) (found, ok bool) {
	const maxShortText, stringWork, valueWork = 256, 3, 10
	// The method Value copies a concatenated list, so its length is limited.
	if !types.IsPrimitiveType(v) || textLength(v) > maxShortText || listLength(list) > MaxValue {
		return false, false
	}

	at, each := -1, work(valueWork)
	switch items := list.Value().(type) {
	case []ref.Val:
		at = slices.IndexFunc(items, func(item ref.Val) bool { return v.Equal(item) == types.True })
	case []string: // the result of split()
		each = stringWork
		if text, ok := v.(types.String); ok {
			at = slices.Index(items, string(text))
		}
	default:
		return false, false
	}

	if at < 0 {
		e.spend(listLength(list) * each)
	} else {
		e.spend(work(at) * each)
	}
	return at >= 0, true
}

func (e *evaluation) containsAll(list, wanted traits.Lister) bool {
	for i := range types.Int(listLength(wanted)) {
		if !e.contains(list, wanted.Get(i)) {
			return false
		}
	}
	return true
}

func (e *evaluation) containsAny(list, wanted traits.Lister) bool {
	for i := range types.Int(listLength(wanted)) {
		if e.contains(list, wanted.Get(i)) {
			return true
		}
	}
	return false
}

// distinct returns a list without its repeated elements. It takes linear time for strings and
// numbers, because checks for unique names and ports are common.
func (e *evaluation) distinct(list traits.Lister) ref.Val {
	var unique []ref.Val
	candidates := make(map[any][]ref.Val) // equal elements have the same key
items:
	for i := range types.Int(listLength(list)) {
		item := list.Get(i)
		e.spend(10*elementWork + textLength(item)/16)
		var key any
		switch item.(type) {
		case types.String:
			key = item
		case types.Int, types.Uint, types.Double:
			key = item.ConvertToType(types.DoubleType)
		}
		for _, earlier := range candidates[key] {
			if e.equal(item, earlier) {
				continue items
			}
		}
		candidates[key] = append(candidates[key], item)
		unique = append(unique, item)
	}
	return types.NewRefValList(types.DefaultTypeAdapter, unique)
}
