package document

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"time"
)

// needsUnit reports whether a duration of this many nanoseconds must be written with a unit in JSON
// and TOML. Go's encoders write nanoseconds, but a person who writes 30 means a larger unit.
func needsUnit(nanoseconds float64) bool {
	return 0 < nanoseconds && nanoseconds < float64(time.Millisecond)
}

// addUnits edits data, which the JSON or TOML library has encoded from v, so that the durations
// that need a unit have one. Neither library has a hook for a type, and editing their output keeps
// their encoding of everything else.
func addUnits(data []byte, v any, f Format) ([]byte, error) {
	finder := durationFinder{newFieldCache(f), make(map[reflect.Type]bool)}
	found := finder.find(reflect.ValueOf(v), 0)
	if len(found) == 0 {
		return data, nil
	}
	d, err := parseText(data, f)
	if err != nil {
		return nil, err
	}
	root := merger{format: f}.prune(d.Root) // a copy
	for _, short := range found {
		short.addUnit(root)
	}
	return d.render(root)
}

// shortDuration locates a duration that needs a unit.
type shortDuration struct {
	value time.Duration
	path  []string // keys and list indexes, innermost first
	isKey bool     // the duration is a key of the map at path
}

// addUnit rewrites the duration in a tree, unless the library has omitted it.
func (s shortDuration) addUnit(n *Node) {
	for _, name := range slices.Backward(s.path) {
		if i, err := strconv.Atoi(name); err == nil && n.Kind == List && i < len(n.Items) {
			n = n.Items[i]
		} else if n = n.Get(name); n == nil {
			return
		}
	}
	bare, text := strconv.FormatInt(int64(s.value), 10), s.value.String()
	switch {
	case s.isKey:
		if i := n.position(bare); i >= 0 {
			n.Keys[i], n.index = text, nil
		}
	case n.Text != bare:
	case n.Kind == String: // the "string" option of encoding/json
		*n = *stringNode(strconv.Quote(text))
	default:
		*n = *stringNode(text)
	}
}

// durationFinder searches a Go value for durations that need a unit. It calls no marshaler of a
// value, and skips the types that cannot hold a duration.
type durationFinder struct {
	fieldCache
	holders map[reflect.Type]bool // the results of mayHold
}

var durationType = reflect.TypeFor[time.Duration]()

// find returns the short durations in v. A map's key follows the durations below it, whose paths
// contain the key without a unit.
func (s *durationFinder) find(v reflect.Value, depth int) (found []shortDuration) {
	v = indirect(v)
	if !v.IsValid() || depth > maxDepth || !s.mayHold(v.Type()) ||
		v.CanAddr() && v.Type() != durationType && s.marshals(v.Addr().Type()) {
		return nil
	}
	search := func(child reflect.Value, name func() string) {
		for _, short := range s.find(child, depth+1) {
			short.path = append(short.path, name())
			found = append(found, short)
		}
	}

	switch v.Kind() {
	case reflect.Int64:
		if needsUnit(float64(v.Int())) {
			return []shortDuration{{value: time.Duration(v.Int())}}
		}
	case reflect.Struct:
		for _, f := range s.fieldsOf(v.Type()).list {
			value, _ := v.FieldByIndexErr(f.index) // invalid below a nil embedded pointer
			search(value, func() string { return f.name })
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			search(v.Index(i), func() string { return strconv.Itoa(i) })
		}
	case reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		for entry := v.MapRange(); entry.Next(); {
			key.SetIterKey(entry)
			search(entry.Value(), func() string { return s.keyText(key) })
			if key.Type() == durationType && needsUnit(float64(key.Int())) {
				found = append(found, shortDuration{value: time.Duration(key.Int()), isKey: true})
			}
		}
	}
	return found
}

// mayHold reports whether a value of type t can contain a duration that the library encodes and
// this package decodes.
func (s *durationFinder) mayHold(t reflect.Type) bool {
	if t.Kind() <= reflect.Complex128 || t.Kind() == reflect.String {
		return t == durationType
	}
	holds, known := s.holders[t]
	if known {
		return holds
	}

	s.holders[t] = true // ends the recursion of a type that contains itself
	switch kind := t.Kind(); {
	case s.marshals(t) || s.unmarshalsJSON(t):
	case kind == reflect.Interface:
		holds = true
	case kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Array:
		holds = s.mayHold(t.Elem())
	case kind == reflect.Map:
		holds = t.Key() == durationType || s.mayHold(t.Elem())
	case kind == reflect.Struct:
		for i := 0; i < t.NumField() && !holds; i++ {
			f := t.Field(i)
			holds = (f.IsExported() || f.Anonymous) && s.mayHold(f.Type)
		}
	}
	s.holders[t] = holds
	return holds
}

// marshals reports whether the library leaves the encoding of t to a method.
func (s *durationFinder) marshals(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) ||
		s.format == JSON && t.Implements(reflect.TypeFor[json.Marshaler]())
}

// unmarshalsJSON reports whether t is decoded by its UnmarshalJSON. Such a method usually calls
// encoding/json, which reads only nanoseconds, so the durations in t get no unit.
func (c fieldCache) unmarshalsJSON(t reflect.Type) bool {
	return c.format == JSON && reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
}

// keyText returns a map key as the library writes it.
func (s *durationFinder) keyText(key reflect.Value) string {
	m, marshals := reflect.TypeAssert[encoding.TextMarshaler](key)
	key = indirect(key)
	switch {
	case !key.IsValid():
		return ""
	case marshals && (s.format == TOML || key.Kind() != reflect.String):
		text, _ := m.MarshalText() // has succeeded for the library
		return string(text)
	case key.CanInt():
		return strconv.FormatInt(key.Int(), 10)
	case key.CanUint():
		return strconv.FormatUint(key.Uint(), 10)
	case key.CanFloat():
		return strconv.FormatFloat(key.Float(), 'f', -1, key.Type().Bits())
	}
	return key.String()
}
