package logqueue

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
)

// attrSize is the approximate size in bytes of an attribute, without its text.
const attrSize = 40

// resolve returns an attribute that no longer depends on the caller's memory, which may change
// before the record is written. slog's handlers format it as they would have formatted a.
func resolve(a slog.Attr) slog.Attr {
	a.Value = a.Value.Resolve()
	if a.Value.Kind() == slog.KindGroup {
		a.Value = slog.GroupValue(resolveAll(a.Value.Group())...)
	} else if a.Value.Kind() == slog.KindAny {
		a.Value = slog.AnyValue(freeze(a.Value.Any()))
	}
	return a
}

func resolveAll(attrs []slog.Attr) []slog.Attr {
	resolved := make([]slog.Attr, len(attrs))
	for i, a := range attrs {
		resolved[i] = resolve(a)
	}
	return resolved
}

// freeze returns an immutable equivalent of v.
func freeze(v any) any {
	r := reflect.ValueOf(v)
	if !r.IsValid() || r.CanInt() || r.CanUint() || r.CanFloat() || r.Kind() == reflect.String ||
		r.Kind() == reflect.Pointer && r.IsNil() {
		return v
	}
	switch v := v.(type) {
	case error:
		return &frozenError{fmt.Sprint(v), v}
	case []string:
		return slices.Clone(v)
	case []byte:
		return slices.Clone(v)
	}
	f := frozenValue{text: textOf(v)}
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(v) != nil {
		return f.text
	}
	f.json = encoded.String()
	return f
}

func textOf(v any) string {
	if m, ok := v.(encoding.TextMarshaler); ok {
		if text, err := m.MarshalText(); err == nil {
			return string(text)
		}
	}
	return fmt.Sprintf("%+v", v)
}

// frozenError has a fixed text, and still matches the original error.
type frozenError struct {
	text     string
	original error
}

func (e *frozenError) Error() string { return e.text }

func (e *frozenError) Unwrap() error { return e.original }

// frozenValue holds a value in both formats, because the output's format is unknown.
type frozenValue struct{ text, json string }

func (f frozenValue) String() string { return f.text }

func (f frozenValue) MarshalJSON() ([]byte, error) { return []byte(f.json), nil }

// sizeOf returns the approximate memory use in bytes of a resolved attribute.
func sizeOf(a slog.Attr) int {
	size := attrSize + len(a.Key)
	switch a.Value.Kind() {
	case slog.KindGroup:
		for _, member := range a.Value.Group() {
			size += sizeOf(member)
		}
	case slog.KindString:
		size += len(a.Value.String())
	case slog.KindAny:
		size += 2 * len(a.Value.String()) // frozen values are stored twice
	default:
	}
	return size
}
