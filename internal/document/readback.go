package document

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
)

// CheckMasked compares a value that is about to be written with the value that was decoded from the
// new document. It fails if they differ in a string whose type masks it when it is marshaled. The
// error names the key, but not the string.
//
// All other differences are accepted, because timestamps and normalizing types do not survive a
// round trip exactly. Comparing encoded trees cannot replace this check: all masks look the same.
func CheckMasked(f Format, written, read any) (err error) {
	defer finish(&f, &err)
	if reflect.DeepEqual(written, read) {
		return nil
	}
	c := maskChecker{fieldCache: newFieldCache(f), ancestors: make(map[reference]bool)}
	if err := c.check(reflect.ValueOf(written), reflect.ValueOf(read)); err != nil {
		return err
	}
	// The opposite direction finds a secret that should have been removed.
	return c.check(reflect.ValueOf(read), reflect.ValueOf(written))
}

// maskChecker walks two Go values in parallel. It matches their parts by document key, because a
// struct in a field of type any is read back as a map.
type maskChecker struct {
	fieldCache
	path      []string
	ancestors map[reference]bool // a value with a custom marshaler may contain cycles
}

// reference identifies a pointer, map or slice.
type reference struct {
	typ     reflect.Type
	address uintptr
}

// check fails if v contains a masked string that differs in other, which may be the zero Value.
func (c *maskChecker) check(v, other reflect.Value) error {
	if kind := v.Kind(); kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice {
		r := reference{v.Type(), v.Pointer()}
		if c.ancestors[r] {
			return nil
		}
		c.ancestors[r] = true
		defer delete(c.ancestors, r)
	}

	other = indirect(other)
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return c.check(v.Elem(), other)
	case reflect.String:
		same := other.Kind() == reflect.String && other.String() == v.String() ||
			!other.IsValid() && v.Len() == 0
		if !same && c.masks(v) && !c.isDefault(v, other) {
			return c.maskError(v)
		}
		return nil
	}
	return c.checkChildren(v, other)
}

func (c *maskChecker) checkChildren(v, other reflect.Value) error {
	others := make(map[string]reflect.Value)
	for _, x := range c.children(other) {
		others[x.name] = x.value
	}
	for _, x := range c.children(v) {
		counterpart, found := others[x.name]
		label := x.name
		if c.masks(x.key) {
			if !found {
				return c.maskError(x.key)
			}
			label = "(masked)"
		}

		parent := c.path
		if !x.inline {
			c.path = append(c.path, label)
		}
		if err := c.check(x.value, counterpart); err != nil {
			return err
		}
		c.path = parent
	}
	return nil
}

func (c *maskChecker) maskError(v reflect.Value) error {
	return &Error{Key: KeyPath(c.path), Err: fmt.Errorf("the type %v masks its value when it is marshaled, so a different value would be read back: write through a type that does not mask it", v.Type())}
}

// childValue is a struct field, a map entry or a list element.
type childValue struct {
	name   string
	key    reflect.Value // valid only for a map entry
	value  reflect.Value
	inline bool // the name does not appear in the document
}

// children returns the parts of v that a document can hold.
func (c *maskChecker) children(v reflect.Value) (all []childValue) {
	switch v.Kind() {
	case reflect.Struct:
		fields := c.fieldsOf(v.Type())
		for i, f := range slices.Concat(fields.list, fields.inline) {
			x := childValue{name: f.name, inline: i >= len(fields.list)}
			if x.inline {
				x.name += ",inline" // no field's key contains a comma
			}
			x.value, _ = v.FieldByIndexErr(f.index) // invalid below a nil embedded pointer
			all = append(all, x)
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			key = indirect(key)
			all = append(all, childValue{name: c.keyName(key), key: key, value: value})
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() <= reflect.Complex128 {
			return nil // bytes and numbers contain no strings
		}
		for i := range v.Len() {
			all = append(all, childValue{name: strconv.Itoa(i), value: v.Index(i)})
		}
	}
	return all
}

// keyName returns a map key as text, without applying the marshaler of a string.
func (c *maskChecker) keyName(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return key.String()
	}
	if n, err := (&encoder{fieldCache: c.fieldCache}).encode(key); err == nil && n.IsScalar() {
		return n.Text
	}
	return fmt.Sprint(key) // the map has a custom marshaler
}

// indirect follows pointers and interfaces. It returns the zero Value if one of them is nil.
func indirect(v reflect.Value) reflect.Value {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	return v
}
