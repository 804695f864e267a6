package config

import (
	"reflect"
	"time"
)

// WithFieldDefaults is like [WithDefault], and also supplies the value of every struct field that
// a document omits. Nested structs are merged field by field; a map or slice in the document
// replaces the default. Explicit zero values such as 0 and false override the default.
//
// A custom [Codec] receives a copy of defaults to decode onto. The copy is deep except for
// unexported fields. If WithDefault is also given, it applies until there is a valid document.
func WithFieldDefaults[T any](defaults T) Option[T] {
	return func(b *Value[T]) {
		b.fieldDefaults = deepCopy(&defaults)
		if !b.hasDefault {
			b.initial, b.hasDefault = deepCopy(&defaults), true
		}
	}
}

// newTarget returns a value to decode a document onto.
func (o *options[T]) newTarget() *T {
	if o.fieldDefaults == nil {
		return new(T)
	}
	return deepCopy(o.fieldDefaults)
}

func deepCopy[T any](v *T) *T {
	c := *v
	unshare(reflect.ValueOf(&c).Elem(), make(map[any]reflect.Value))
	return &c
}

// unshare turns a shallow copy into a deep one: it copies the pointers, maps and slices that are
// reachable through the exported fields of v. The ancestors argument maps the pointers being copied
// to their copies, to preserve cycles.
func unshare(v reflect.Value, ancestors map[any]reflect.Value) {
	copyOf := func(original reflect.Value) reflect.Value {
		c := reflect.New(original.Type()).Elem()
		c.Set(original)
		unshare(c, ancestors)
		return c
	}
	if v.Kind() != reflect.Struct && (!v.CanSet() || v.IsZero()) {
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			unshare(field, ancestors)
		}
	case reflect.Pointer:
		original := v.Interface()
		if original == time.Local {
			return // package time recognizes Local by its address, so it must not be copied
		}
		c, cyclic := ancestors[original]
		if !cyclic {
			c = reflect.New(v.Type().Elem())
			c.Elem().Set(v.Elem())
			ancestors[original] = c
			unshare(c.Elem(), ancestors)
			delete(ancestors, original)
		}
		v.Set(c)
	case reflect.Interface:
		v.Set(copyOf(v.Elem()))
	case reflect.Map:
		c := reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			c.SetMapIndex(key, copyOf(value))
		}
		v.Set(c)
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			unshare(v.Index(i), ancestors)
		}
	}
}
