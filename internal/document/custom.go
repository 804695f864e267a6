package document

import (
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/internal/text/confparse"
)

// decodeCustom decodes n if the type of v has an unmarshaler or a special representation.
func (d *decoder) decodeCustom(n *Node, v reflect.Value) (handled bool, err error) {
	target := methodsOf(v)
	if p, ok := target.(**Node); ok {
		*p = n
		return true, nil
	}
	if u, ok := target.(json.Unmarshaler); ok && d.format == JSON {
		if n.Kind != Map && n.Kind != Null {
			v.SetZero() // may share unexported memory with a default
		}
		return true, u.UnmarshalJSON(appendJSON(nil, n))
	}
	if n.Kind == Null {
		return false, nil
	}

	switch p := target.(type) {
	case *time.Duration:
		if n.Kind == Number && d.format != YAML && !needsUnit(n.float()) {
			return false, nil // nanoseconds
		}
		if *p, err = confparse.ParseDuration(n.Text); err != nil {
			return true, fmt.Errorf("%w: use a number with a unit of ms, s, m, h or d, such as 30s", d.mismatch(n, v))
		}
		return true, nil
	case *time.Time:
		if !setTime(n, p) {
			return true, d.mismatch(n, v)
		}
		return true, nil
	case *json.Number:
		*p = json.Number(n.Text)
		if n.Kind != Number && unquote(n).Kind != Number {
			return true, d.mismatch(n, v)
		}
		return true, nil
	}

	if d.format == YAML {
		if handled, err := d.callYAMLUnmarshaler(n, v); handled {
			return true, err
		}
	}
	if u, ok := target.(encoding.TextUnmarshaler); ok && n.IsScalar() {
		v.SetZero()
		if d.format == TOML && n.Kind != String && v.Kind() != reflect.String && d.setScalar(n, v) {
			return true, nil // a TOML number sets a numeric type directly
		}
		return true, u.UnmarshalText([]byte(n.Text))
	} else if ok && d.format == JSON {
		return true, d.mismatch(n, v)
	}
	return false, nil
}

func setTime(n *Node, t *time.Time) bool {
	switch local := n.native.(type) {
	case toml.LocalTime:
		*t = time.Date(0, 1, 1, local.Hour, local.Minute, local.Second, local.Nanosecond, time.Local)
	case interface {
		AsTime(*time.Location) time.Time
	}:
		*t = local.AsTime(time.Local)
	default:
		y := yaml.Node{Kind: yaml.ScalarNode, Tag: "!!timestamp", Value: n.Text}
		return n.Kind == String && y.Decode(t) == nil
	}
	return true
}

func (d *decoder) callYAMLUnmarshaler(n *Node, v reflect.Value) (handled bool, err error) {
	ctx := context.Background()
	decode := func(into any) error { return d.decodeInto(n, into) }
	var unmarshal func([]byte) error
	switch u := methodsOf(v).(type) {
	case interface{ UnmarshalYAML(func(any) error) error }:
		return true, u.UnmarshalYAML(decode)
	case interface {
		UnmarshalYAML(context.Context, func(any) error) error
	}:
		return true, u.UnmarshalYAML(ctx, decode)
	case interface{ UnmarshalYAML([]byte) error }:
		unmarshal = u.UnmarshalYAML
	case interface {
		UnmarshalYAML(context.Context, []byte) error
	}:
		unmarshal = func(text []byte) error { return u.UnmarshalYAML(ctx, text) }
	default:
		if unmarshalsSyntaxTree(v.Type()) {
			return true, fmt.Errorf("%v has the method UnmarshalYAML(ast.Node) of goccy/go-yaml, which is unsupported: replace it with UnmarshalYAML([]byte) error or UnmarshalYAML(func(any) error) error", v.Type())
		}
		return false, nil
	}
	text, err := n.YAML()
	if err != nil {
		return true, err
	}
	if n.IsScalar() && !strings.Contains(n.Text, "\n") {
		text = text[:len(text)-1] // the final newline
	}
	return true, unmarshal(text)
}

// unmarshalsSyntaxTree reports whether t has a node unmarshaler of goccy/go-yaml, with or without a
// context. Unlike that of yaml.v3, its Node is an interface.
func unmarshalsSyntaxTree(t reflect.Type) bool {
	method, ok := reflect.PointerTo(t).MethodByName("UnmarshalYAML")
	if !ok {
		return false
	}
	last := method.Type.In(method.Type.NumIn() - 1)
	return last.Kind() == reflect.Interface && last.Name() == "Node"
}

// encodeCustom encodes v if its type has a marshaler or a special representation. Otherwise it
// returns nil and no error.
func (e *encoder) encodeCustom(v reflect.Value) (*Node, error) {
	source := methodsOf(v)
	switch p := source.(type) {
	case *time.Duration:
		n := stringNode(p.String())
		if e.format != YAML && (e.bareDurations || !needsUnit(float64(*p))) {
			n = unquote(stringNode(fmt.Sprint(int64(*p)))) // nanoseconds, as encoding/json writes them
		}
		n.native = *p
		return n, nil
	case *json.Number:
		if e.format == JSON {
			return e.parseMarshaled(json.Marshal(p))
		}
		return (&encoder{fieldCache: newFieldCache(YAML)}).parseMarshaled([]byte(*p), nil)
	case *time.Time, *toml.LocalDate, *toml.LocalTime, *toml.LocalDateTime:
		if e.format == TOML {
			table, err := e.parseMarshaled(toml.Marshal(map[string]any{"v": v.Interface()}))
			return table.Get("v"), err
		}
	}

	// The format's own marshaler takes precedence over MarshalText.
	if _, ok := source.(json.Marshaler); e.format == JSON && (ok || isBytes(v.Type())) {
		return e.parseMarshaled(json.Marshal(source))
	}
	if e.format == YAML {
		switch m := source.(type) {
		case interface{ MarshalYAML() ([]byte, error) }:
			return e.parseMarshaled(m.MarshalYAML())
		case interface {
			MarshalYAML(context.Context) ([]byte, error)
		}:
			return e.parseMarshaled(m.MarshalYAML(context.Background()))
		case interface{ MarshalYAML() (any, error) }:
			return e.encodeMarshaled(m.MarshalYAML())
		case interface {
			MarshalYAML(context.Context) (any, error)
		}:
			return e.encodeMarshaled(m.MarshalYAML(context.Background()))
		}
	}

	if m, ok := source.(encoding.TextMarshaler); ok {
		text, err := m.MarshalText()
		return stringNode(string(text)), err
	}
	return nil, nil
}

func (e *encoder) parseMarshaled(text []byte, err error) (*Node, error) {
	if err != nil {
		return nil, err
	}
	d, err := parseText(slices.Clone(text), e.format)
	if err != nil {
		return nil, fmt.Errorf("the type's custom marshaler returned invalid output: %w", errors.Unwrap(err))
	}
	return d.Root, nil
}

func (e *encoder) encodeMarshaled(v any, err error) (*Node, error) {
	if err != nil {
		return nil, err
	}
	return e.encode(reflect.ValueOf(v))
}
