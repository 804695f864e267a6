package document

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
)

// field is a struct field that a document key is decoded into or encoded from.
type field struct {
	name    string
	index   []int
	tagged  bool
	options []string
}

func (f *field) has(option string) bool { return slices.Contains(f.options, option) }

// structFields describes a struct type, with embedded and inline structs flattened.
type structFields struct {
	list          []*field
	exact, folded map[string]*field
	inline        []*field // YAML: inline maps and custom types, which receive the whole mapping
}

// fieldCache resolves struct tags for one format during one call.
type fieldCache struct {
	format Format
	types  map[reflect.Type]*structFields
}

func newFieldCache(f Format) fieldCache {
	return fieldCache{f, make(map[reflect.Type]*structFields)}
}

func (c fieldCache) fieldsOf(t reflect.Type) *structFields {
	if s := c.types[t]; s != nil {
		return s
	}
	s := &structFields{exact: make(map[string]*field), folded: make(map[string]*field)}
	c.collect(s, []reflect.Type{t}, nil)
	all := s.list
	s.list = nil
	for _, f := range all {
		hidden := slices.ContainsFunc(all, func(g *field) bool { return c.hides(g, f) })
		if hidden || s.exact[f.name] != nil {
			continue
		}
		s.list, s.exact[f.name] = append(s.list, f), f
		if folded := Fold(f.name); c.format.foldsCase() && s.folded[folded] == nil {
			s.folded[folded] = f
		}
	}
	c.types[t] = s
	return s
}

// hides reports whether the struct field g takes precedence over f, which has the same key. The
// less deeply embedded field wins. In JSON, a tag breaks a tie, and fields that still tie hide each
// other.
func (c fieldCache) hides(g, f *field) bool {
	return g != f && g.name == f.name && (len(g.index) < len(f.index) ||
		c.format == JSON && len(g.index) == len(f.index) && (g.tagged || !f.tagged))
}

// collect adds the fields of one struct type. That type is the last element of chain, and the
// earlier elements are the types that embed it.
func (c fieldCache) collect(s *structFields, chain []reflect.Type, index []int) {
	for sf := range chain[len(chain)-1].Fields() {
		tag, name, t := sf.Tag.Get(string(c.format)), sf.Name, sf.Type
		if c.format == YAML {
			tag, name = cmp.Or(tag, sf.Tag.Get("json")), strings.ToLower(name)
		}
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		isStruct := t.Kind() == reflect.Struct
		if tag == "-" || !sf.IsExported() && !(sf.Anonymous && isStruct) {
			continue
		}
		parts := strings.Split(tag, ",")
		f := &field{cmp.Or(parts[0], name), slices.Concat(index, sf.Index), parts[0] != "", parts[1:]}
		inline, custom := sf.Anonymous && isStruct && !f.tagged, false
		if c.format == YAML {
			inline = f.has("inline")
			_, custom = reflect.PointerTo(t).MethodByName("UnmarshalYAML")
		}
		switch {
		case !inline:
			s.list = append(s.list, f)
		case !isStruct || custom:
			s.inline = append(s.inline, f)
		case !slices.Contains(chain, t):
			c.collect(s, append(slices.Clip(chain), t), f.index)
		}
	}
}

// goccyYAML is the library whose struct tags and marshaler interfaces YAML bindings support.
const goccyYAML = "github.com/goccy/go-yaml"

// isMapSlice reports whether t is the ordered map of goccy/go-yaml, a slice of Key and Value pairs.
func isMapSlice(t reflect.Type) bool { return t.Name() == "MapSlice" && t.PkgPath() == goccyYAML }

// methodsOf returns a pointer to the addressable v for type assertions, or nil if v is unexported.
func methodsOf(v reflect.Value) any {
	if !v.CanInterface() {
		return nil
	}
	return v.Addr().Interface()
}
