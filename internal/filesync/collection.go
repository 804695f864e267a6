package filesync

import (
	"maps"
	"reflect"
	"slices"
)

// mapScalars returns a copy of v in which convert has replaced every value other than a list or a
// map. It fails if the copy would exceed maxRenderedSize, as it would for a map that contains
// itself. "set" and "merge" can build such a map, so every argument must pass through mapScalars
// before package fmt or an encoder receives it.
func mapScalars(v any, convert converter) (any, error) {
	c := copier{convert: convert, itemSize: itemSize}
	return c.copy(v, 0)
}

type copier struct {
	convert  converter
	itemSize int
	size     int // of the values that have been reached so far
}

func (c *copier) copy(v any, depth int) (_ any, err error) {
	x := reflect.ValueOf(v)
	_, isBytes := v.([]byte)
	isList, isMap := x.Kind() == reflect.Slice && !isBytes, x.Kind() == reflect.Map
	if isList || isMap {
		c.size += x.Len() * (c.itemSize + depth) // the depth stands for an encoder's indentation
	} else if isBytes || x.Kind() == reflect.String {
		c.size += x.Len()
	}

	switch {
	case c.size > maxRenderedSize:
		return nil, errTooLarge
	case isList:
		list := make([]any, x.Len())
		for i := range list {
			if list[i], err = c.copy(x.Index(i).Interface(), depth+1); err != nil {
				return nil, err
			}
		}
		return list, nil
	case isMap:
		dict := make(map[string]any, x.Len())
		for key, item := range x.Seq2() {
			if dict[key.String()], err = c.copy(item.Interface(), depth+1); err != nil {
				return nil, err
			}
		}
		return dict, nil
	}
	return c.convert(v)
}

// deepCopy keeps the types of lists and maps, unlike mapScalars, so that the copy equals v.
func deepCopy(v any) (any, error) {
	if _, err := mapScalars(v, unchanged); err != nil || v == nil { // checks the size
		return nil, err
	}
	return cloneValue(reflect.ValueOf(v)).Interface(), nil
}

func cloneValue(x reflect.Value) reflect.Value {
	switch {
	case x.Kind() == reflect.Interface && !x.IsNil():
		return cloneValue(x.Elem())
	case x.Kind() == reflect.Slice && !x.IsNil():
		list := reflect.MakeSlice(x.Type(), x.Len(), x.Len())
		for i := range x.Len() {
			list.Index(i).Set(cloneValue(x.Index(i)))
		}
		return list
	case x.Kind() == reflect.Map && !x.IsNil():
		dict := reflect.MakeMapWithSize(x.Type(), x.Len())
		for key, item := range x.Seq2() {
			dict.SetMapIndex(key, cloneValue(item))
		}
		return dict
	}
	return x
}

// isUnset reports whether a fallback replaces v: whether it is null, or an empty string, list or
// map. Unlike in sprig, false and 0 are values.
func isUnset(v any) bool {
	switch x := reflect.ValueOf(v); x.Kind() {
	case reflect.String, reflect.Slice, reflect.Map:
		return x.Len() == 0
	}
	return v == nil
}

func applyDefault(fallback any, given ...any) any {
	if len(given) == 0 || isUnset(given[0]) {
		return fallback
	}
	return given[0]
}

func coalesce(values ...any) any {
	if i := slices.IndexFunc(values, func(v any) bool { return !isUnset(v) }); i >= 0 {
		return values[i]
	}
	return nil
}

// mergerFor returns a function that adds the keys of maps to its first argument, recursively.
// Unless overwrite is set, it replaces only unset values.
func mergerFor(overwrite bool) func(map[string]any, ...map[string]any) (map[string]any, error) {
	return func(dst map[string]any, sources ...map[string]any) (map[string]any, error) {
		if dst == nil {
			dst = make(map[string]any)
		}
		m := merger{overwrite: overwrite}
		for _, src := range sources {
			m.merge(dst, src, 0)
		}
		return dst, checkSize(m.size, 1)
	}
}

type merger struct {
	overwrite bool
	size      int // as in copier; it stops the merge of two maps that contain themselves
}

func (m *merger) merge(dst, src map[string]any, depth int) {
	m.size += len(src) * (itemSize + depth)
	if m.size > maxRenderedSize {
		return
	}
	for key, item := range src {
		to, _ := dst[key].(map[string]any)
		if from, isMap := item.(map[string]any); isMap && to != nil {
			m.merge(to, from, depth+1)
		} else if m.overwrite || item != nil && isUnset(dst[key]) {
			dst[key] = item
		}
	}
}

func sortedKeys(dicts ...map[string]any) []string {
	keys := []string{}
	for _, dict := range dicts {
		keys = slices.AppendSeq(keys, maps.Keys(dict))
	}
	slices.Sort(keys)
	return keys
}

func sortedValues(dict map[string]any) []any {
	values := []any{}
	for _, key := range sortedKeys(dict) {
		values = append(values, dict[key])
	}
	return values
}

// equalItems is reflect.DeepEqual, except that two numbers compare by value.
func equalItems(a, b any) bool {
	if isNumber(a) && isNumber(b) {
		equal, _ := equals(a, b) // fails only for NaN, which equals nothing
		return equal
	}
	return reflect.DeepEqual(a, b)
}

func hasItem(item, list any) (bool, error) {
	items := reflect.ValueOf(list)
	if list == nil {
		return false, nil
	} else if items.Kind() != reflect.Slice {
		return false, wrongType("a list", list)
	}
	for i := range items.Len() {
		if equalItems(item, items.Index(i).Interface()) {
			return true, nil
		}
	}
	return false, nil
}

func omitItems(list any, omit ...any) ([]any, error) {
	items := reflect.ValueOf(list)
	if items.Kind() != reflect.Slice {
		return nil, wrongType("a list", list)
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

func compact(list any) ([]any, error) {
	items, err := omitItems(list)
	return slices.DeleteFunc(items, func(item any) bool { return !isTrue(item) }), err
}

// sliceList returns the items from an optional start to an optional end. As in sprig, every slice
// of an empty list is null.
func sliceList(list any, bounds ...int) (any, error) {
	items := reflect.ValueOf(list)
	if items.Kind() != reflect.Slice {
		return nil, wrongType("a list", list)
	} else if items.Len() == 0 {
		return nil, nil
	}
	span := []int{0, items.Len()}
	copy(span, bounds)
	if start, end := span[0], span[1]; 0 <= start && start <= end && end <= items.Len() {
		return items.Slice(start, end).Interface(), nil
	}
	return nil, errOutOfRange
}
