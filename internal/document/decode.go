package document

import (
	"encoding"
	"encoding/base64"
	"errors"
	"fmt"
	"reflect"
	"strconv"
)

// Decode stores the document in the value that into points to. Struct fields that the document
// omits keep their values; maps and slices are replaced. A field of type *Node receives the
// subtree. If strict is set, a key without a field is an error. Errors are of type *Error.
//
// Struct tags follow encoding/json, github.com/goccy/go-yaml and github.com/pelletier/go-toml/v2.
func (d *Document) Decode(into any, strict bool) (err error) {
	defer finish(&d.format, &err)
	dec := decoder{fieldCache: newFieldCache(d.format), strict: strict}
	return dec.decodeInto(d.Root, into)
}

type decoder struct {
	fieldCache
	strict bool
	path   []string // of the current node
}

func (d *decoder) decodeInto(n *Node, into any) error {
	v := reflect.ValueOf(into)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return &Error{Err: fmt.Errorf("cannot decode into %T: want a non-nil pointer", into)}
	}
	return d.locate(n, d.decode(n, v.Elem()))
}

// locate adds the current position to err, unless err is nil or already has a position.
func (d *decoder) locate(n *Node, err error) error {
	if _, located := errors.AsType[*Error](err); err == nil || located {
		return err
	}
	return &Error{Line: n.Line, Key: KeyPath(d.path), Err: err}
}

// eachItem calls f for the children of n, tracking their position for errors.
func (d *decoder) eachItem(n *Node, f func(i int, item *Node) error) error {
	for i, item := range n.Items {
		if n.Kind == Map {
			d.path = append(d.path, n.Keys[i])
		} else {
			d.path = append(d.path, strconv.Itoa(i))
		}
		err := d.locate(item, f(i, item))
		d.path = d.path[:len(d.path)-1]
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) mismatch(n *Node, v reflect.Value) error {
	found := fmt.Sprintf("%.40q", n.Text)
	switch {
	case n.Kind == Map:
		found = "an object"
	case n.Kind == List:
		found = "an array"
	case n.Kind != String && d.format != YAML:
		found = fmt.Sprintf("%.40s", n.Text)
	}
	return fmt.Errorf("want %v, found %s", v.Type(), found)
}

func (d *decoder) decode(n *Node, v reflect.Value) error {
	if handled, err := d.decodeCustom(n, v); handled {
		return err
	}
	switch kind := v.Kind(); {
	case n.Kind == Null:
		switch kind {
		case reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice:
			v.SetZero()
		}
	case kind == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return d.decode(n, v.Elem())
	case kind == reflect.Interface && v.NumMethod() == 0:
		v.Set(reflect.ValueOf(n.convert(d.untypedScalar)))
	case kind == reflect.Struct && n.Kind == Map:
		return d.decodeStruct(n, v)
	case kind == reflect.Map && n.Kind == Map:
		return d.decodeMap(n, v)
	case n.Kind == Map && isMapSlice(v.Type()):
		v.Set(reflect.MakeSlice(v.Type(), len(n.Items), len(n.Items)))
		return d.eachItem(n, func(i int, item *Node) error {
			v.Index(i).Field(0).Set(reflect.ValueOf(n.Keys[i]))
			return d.decode(item, v.Index(i).Field(1))
		})
	case (kind == reflect.Slice || kind == reflect.Array) && n.Kind == List:
		return d.decodeList(n, v)
	case isBytes(v.Type()) && n.Kind == String && d.format == JSON:
		data, err := base64.StdEncoding.DecodeString(n.Text)
		v.SetBytes(data)
		return err
	case isBytes(v.Type()) && n.Kind == String:
		v.SetBytes([]byte(n.Text))
	case !n.IsScalar() || !d.setScalar(n, v):
		return d.mismatch(n, v)
	}
	return nil
}

func isBytes(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
}

func (d *decoder) decodeList(n *Node, v reflect.Value) error {
	v.SetZero()
	if v.Kind() == reflect.Slice {
		v.Set(reflect.MakeSlice(v.Type(), len(n.Items), len(n.Items)))
	} else if len(n.Items) > v.Len() {
		return fmt.Errorf("the list is too long for its Go array: want at most %d elements, found %d", v.Len(), len(n.Items))
	}
	return d.eachItem(n, func(i int, item *Node) error { return d.decode(item, v.Index(i)) })
}

func (d *decoder) decodeMap(n *Node, v reflect.Value) error {
	v.Set(reflect.MakeMapWithSize(v.Type(), len(n.Items)))
	return d.eachItem(n, func(i int, item *Node) error {
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		if err := d.decodeKey(n.Keys[i], item, key); err != nil {
			return err
		}
		if v.MapIndex(key).IsValid() {
			return errDuplicate // such as "1" and "01" for an integer key
		}
		err := d.decode(item, value)
		v.SetMapIndex(key, value)
		return err
	})
}

func (d *decoder) decodeKey(name string, item *Node, key reflect.Value) error {
	if u, ok := methodsOf(key).(encoding.TextUnmarshaler); ok && d.format != YAML {
		return u.UnmarshalText([]byte(name))
	}
	n := stringNode(name)
	switch {
	case key.Kind() == reflect.String:
	case item.yamlKey != nil:
		if err := resolveYAMLScalar(n, resolveAlias(item.yamlKey)); err != nil {
			return err
		}
	case key.Kind() != reflect.Interface:
		n = unquote(n)
	}
	return d.decode(n, key)
}

func (d *decoder) decodeStruct(n *Node, v reflect.Value) error {
	fields := d.fieldsOf(v.Type())
	for _, f := range fields.inline {
		lenient := *d
		lenient.strict = false
		if err := lenient.decode(n, allocateField(v, f)); err != nil {
			return err
		}
	}
	seen := make(map[*field]string)
	return d.eachItem(n, func(i int, item *Node) error {
		f := fields.exact[n.Keys[i]]
		if f == nil {
			f = fields.folded[Fold(n.Keys[i])]
		}
		if f == nil {
			if d.strict && len(fields.inline) == 0 {
				return ErrUnknownField
			}
			return nil
		}
		if other, ok := seen[f]; ok {
			return fmt.Errorf("%w: the key %q sets the same struct field", errDuplicate, other)
		}
		seen[f] = n.Keys[i]
		target := allocateField(v, f)
		if d.isQuoted(f, target.Type()) && item.Kind == String {
			inner, err := parseText([]byte(item.Text), JSON)
			if err != nil || item.Text == "" {
				return d.mismatch(item, target)
			}
			item = inner.Root
		}
		return d.decode(item, target)
	})
}

// isQuoted reports whether the "string" option of encoding/json applies to f, whose type is t.
func (c fieldCache) isQuoted(f *field, t reflect.Type) bool {
	if c.format != JSON || !f.has("string") {
		return false
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.Kind() <= reflect.Float64 || t.Kind() == reflect.String
}

// allocateField returns field f of v, allocating the embedded pointers that lead to it.
func allocateField(v reflect.Value, f *field) reflect.Value {
	for _, i := range f.index {
		if v.Kind() == reflect.Pointer && v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		v = reflect.Indirect(v).Field(i)
	}
	return v
}
