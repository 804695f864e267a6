package document

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"github.com/pelletier/go-toml/v2"
)

// Encode returns v as a document. DotEnv supports only map[string]string.
func Encode(v any, f Format) (data []byte, err error) {
	defer finish(&f, &err)
	switch f {
	case JSON:
		if data, err = json.Marshal(v); err != nil {
			return nil, err
		}
		if string(data) == "null" { // would be rejected as an empty document
			switch reflect.ValueOf(v).Kind() {
			case reflect.Map:
				return []byte("{}"), nil
			case reflect.Slice:
				return []byte("[]"), nil
			}
		}
		return addUnits(data, v, f)
	case TOML:
		if data, err = toml.Marshal(v); err != nil {
			return nil, err
		}
		return addUnits(data, v, f)
	}
	n, err := toTree(v, f, nil)
	if err != nil {
		return nil, err
	}
	return (&Document{Syntax: f, format: f}).render(merger{format: f}.prune(n))
}

// toTree converts v to a tree of Nodes. Empty fields that a tag such as omitempty would drop are
// kept, and marked as omittable. If originals is not nil, toTree adds to it.
func toTree(v any, f Format, originals originalStrings) (*Node, error) {
	if _, ok := v.(map[string]string); f == DotEnv && !ok {
		return nil, fmt.Errorf("cannot encode %T as dotenv: use a map[string]string", v)
	}
	e := encoder{fieldCache: newFieldCache(f), originals: originals}
	n, err := e.encode(reflect.ValueOf(v))
	if err == nil && n.Kind == Null { // would be rejected as an empty document
		switch reflect.ValueOf(v).Kind() {
		case reflect.Map:
			n = &Node{Kind: Map}
		case reflect.Slice:
			n = &Node{Kind: List}
		}
	}
	return n, err
}

// originalStrings maps the output of a string's custom marshaler to that string. It distinguishes
// secrets that have the same mask.
type originalStrings map[*Node]string

type encoder struct {
	fieldCache
	depth     int
	originals originalStrings // may be nil

	bareDurations bool // the current value is inside a type with UnmarshalJSON
}

func (e *encoder) encode(v reflect.Value) (*Node, error) {
	e.depth++
	defer func() { e.depth-- }()
	switch {
	case e.depth > 3*maxDepth: // each level may add an interface and a pointer
		return nil, errDepth
	case !v.IsValid():
		return &Node{}, nil
	case v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface:
		return e.encode(v.Elem())
	case !v.CanAddr():
		addressable := reflect.New(v.Type()).Elem()
		addressable.Set(v)
		v = addressable
	}

	if n, err := e.encodeCustom(v); n != nil || err != nil {
		if e.originals != nil && v.Kind() == reflect.String {
			e.originals[n] = v.String()
		}
		return n, err
	}
	if !e.bareDurations && e.unmarshalsJSON(v.Type()) {
		e.bareDurations = true
		defer func() { e.bareDurations = false }()
	}

	switch kind := v.Kind(); {
	case kind == reflect.String:
		return stringNode(v.String()), nil
	case kind == reflect.Bool:
		return &Node{Kind: Bool, Text: strconv.FormatBool(v.Bool()), value: v.Bool()}, nil
	case v.CanInt():
		return &Node{Kind: Number, Text: strconv.FormatInt(v.Int(), 10), value: v.Int()}, nil
	case v.CanUint():
		return unquote(stringNode(strconv.FormatUint(v.Uint(), 10))), nil
	case v.CanFloat():
		text := formatFloat(v.Float(), v.Type().Bits(), e.format)
		return &Node{Kind: Number, Text: text, value: v.Float()}, nil
	case kind == reflect.Struct:
		return e.encodeStruct(v)
	case (kind == reflect.Map || kind == reflect.Slice) && v.IsNil() && e.format == JSON:
		return &Node{}, nil
	case kind == reflect.Map || isMapSlice(v.Type()):
		return e.encodeMap(v)
	case kind == reflect.Slice || kind == reflect.Array:
		n := &Node{Kind: List}
		for i := range v.Len() {
			item, err := e.encode(v.Index(i))
			if err != nil {
				return nil, err
			}
			n.Items = append(n.Items, item)
		}
		return n, nil
	}
	return nil, fmt.Errorf("cannot encode a value of type %v", v.Type())
}

func (e *encoder) encodeMap(v reflect.Value) (*Node, error) {
	var pairs [][2]*Node
	for k, value := range v.Seq2() {
		if v.Kind() == reflect.Slice {
			k, value = value.Field(0), value.Field(1)
		}
		key, err := e.encode(k)
		if err != nil {
			return nil, err
		} else if !key.IsScalar() {
			return nil, fmt.Errorf("cannot encode a map key of type %v", k.Type())
		}
		item, err := e.encode(value)
		if err != nil {
			return nil, err
		}
		if e.format == YAML && key.Kind != String {
			item.yamlKey = toYAML(key, true)
		}
		pairs = append(pairs, [2]*Node{key, item})
	}
	if v.Kind() == reflect.Map {
		slices.SortFunc(pairs, func(a, b [2]*Node) int { return cmp.Compare(a[0].Text, b[0].Text) })
	}
	n := &Node{Kind: Map}
	for _, pair := range pairs {
		n.set(pair[0].Text, pair[1])
	}
	return n, nil
}

func (e *encoder) encodeStruct(v reflect.Value) (*Node, error) {
	n, fields := &Node{Kind: Map, isStruct: true}, e.fieldsOf(v.Type())
	for i, f := range slices.Concat(fields.list, fields.inline) {
		value, err := v.FieldByIndexErr(f.index)
		if err != nil {
			continue // below a nil embedded pointer
		}
		omittable := f.has("omitzero") && isZero(value) || f.has("omitempty") && e.isEmpty(value)
		item, err := e.encode(value)
		switch {
		case err != nil && omittable:
			continue // a marshaler may reject a zero value that is never written
		case err != nil:
			return nil, err
		case i >= len(fields.list):
			for j, key := range item.Keys {
				if n.Get(key) == nil {
					n.set(key, item.Items[j])
				}
			}
			continue
		case e.isQuoted(f, value.Type()) && item.Kind != Null:
			item = stringNode(string(appendJSON(nil, item)))
		}
		item.omittable, item.flow = omittable, f.has("flow")
		n.set(f.name, item)
	}
	return n, nil
}

func isZero(v reflect.Value) bool {
	if z, ok := methodsOf(v).(interface{ IsZero() bool }); ok {
		return z.IsZero()
	}
	return v.IsZero()
}

func (e *encoder) isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Map, reflect.Slice, reflect.Array:
		return v.Len() == 0
	case reflect.Struct:
		return e.format != JSON && isZero(v)
	}
	return v.IsZero()
}
