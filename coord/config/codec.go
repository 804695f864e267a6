package config

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/strata-coord/strata/internal/document"
)

// Codec converts between Go values and znode data. Implementations must be safe for concurrent use.
type Codec interface {
	Encode(v any) ([]byte, error)
	// Decode parses a znode's data, which it must not modify or retain. The destination points to a
	// zero value, or to a copy of the defaults given to WithFieldDefaults. A [Value] treats a panic
	// like an error.
	Decode(data []byte, into any) error
}

// decode calls the codec, and converts a panic to an error. All readers receive a document at the
// same time, so one that the codec does not expect would otherwise crash them all.
func (v *Value[T]) decode(data []byte, into *T) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the codec %T panicked: %v", v.codec, p)
		}
	}()
	return v.codec.Decode(data, into)
}

// Format is a built-in [Codec]. It ignores fields that the Go type lacks, so that older
// applications can read documents written by newer ones. Use [Format.Strict] to reject such fields.
//
// Documents must be UTF-8, or UTF-16 with a byte-order mark. Decoding fails if the document is
// empty, null or contains only comments, or if a value does not fit its field. The error is a
// [*FieldError] if the line is known.
//
// A time.Duration is written with a unit, such as "30s". JSON and TOML also accept nanoseconds
// without a unit, except from 1 to 999,999, which rarely means nanoseconds. Durations in that range
// are encoded as strings, except inside a type that has its own marshaler or UnmarshalJSON.
//
// YAML may use anchors and merge keys. A string field receives 1.10 as written, not as 1.1. A
// numeric field may accept a quoted number, such as "5000".
//
// In DotEnv, a $ is literal unless it starts a reference to a variable from an earlier line. If B
// is $A and [Value.Update] changes A, it rewrites B as a literal with its previous value. NAME=
// clears the default of a string, list or map field, and other types keep their default. So does
// "NAME= # comment", whereas "NAME= #fff" has the value #fff.
//
// A secret's type may mask it when it is marshaled, for example as "***". [Value.Update] can change
// the fields beside such a secret, but Update and [Value.Set] fail if the secret would be read back
// differently. They recognize a mask by calling the marshaler with similar strings, and accept
// types that only normalize their value. A marshaler that replaces all unknown strings with one
// fallback counts as masking them, unless the unmarshaler does the same or the string is empty.
//
// These masks go undetected, so that a write can store the mask or keep the previous secret:
//
//   - The masking type's underlying type is not string. Examples are a byte slice, a struct that
//     wraps a string, and a struct whose marshaler masks one of its plain fields.
//   - The marshaler only deletes a part of some strings, such as the password of a URL.
//   - The mask covers less than 1% of a long string.
//   - The secret is empty, and its mask looks like the default of an enum, such as "none".
type Format string

const (
	// JSON uses the tags and marshalers of encoding/json.
	JSON Format = "json"
	// YAML reads a single YAML document and uses the struct tags of github.com/goccy/go-yaml. A
	// type with that library's UnmarshalYAML(ast.Node) cannot be decoded, and the
	// UnmarshalYAML(*yaml.Node) of yaml.v3 is not called. Implement UnmarshalYAML([]byte) error,
	// UnmarshalYAML(func(any) error) error or encoding.TextUnmarshaler instead.
	YAML Format = "yaml"
	// TOML uses the struct tags of github.com/pelletier/go-toml/v2.
	TOML Format = "toml"
	// DotEnv reads NAME=value lines into a map[string]string, or into a struct with the tags of
	// github.com/caarlos0/env. It can encode only the map. The tag envDefault is ignored; use
	// [WithFieldDefaults] instead.
	DotEnv Format = "dotenv"
)

// Encode implements Codec.
func (f Format) Encode(v any) ([]byte, error) { return document.Encode(v, f.syntax()) }

// editable is implemented by the built-in codecs, whose documents Update can edit in place.
type editable interface{ syntax() document.Format }

func (f Format) syntax() document.Format { return document.Format(f) }

// Decode implements Codec.
func (f Format) Decode(data []byte, into any) error { return f.read(data, into, false) }

func (f Format) read(data []byte, into any, strict bool) (err error) {
	// Recover from parser panics. One malformed document must not crash every application that
	// reads it.
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("parse %s: %v", f, p)
		}
	}()
	if f == "" { // document.Parse would treat "" as a request to detect the format
		return errors.New(`unknown format "": want json, yaml, toml or dotenv`)
	}
	d, err := document.Parse(data, f.syntax())
	switch {
	case err != nil:
	case f == DotEnv:
		err = decodeDotEnv(d, into, strict)
	default:
		err = d.Decode(into, strict)
	}
	if e, ok := errors.AsType[*document.Error](err); ok && e.Line > 0 {
		// Keep the original error in the chain, because document.Redact needs it.
		return &FieldError{Line: e.Line, Key: e.Key, Err: &rewordedError{e.Err.Error(), err}}
	}
	return err
}

// Strict returns a codec that rejects fields that the Go type lacks, which catches misspelled
// names. Applications that use it must be upgraded before new fields are added to the document.
func (f Format) Strict() Codec { return strict{f} }

type strict struct{ Format }

func (s strict) Decode(data []byte, into any) error { return s.read(data, into, true) }

// DecodeError indicates that the data of a znode could not be decoded. Its text may quote the data,
// but log/slog receives only the path, the version and the line.
type DecodeError struct {
	Path    string
	Version int32 // the znode's data version
	Err     error // the error from the codec
}

func (e *DecodeError) Error() string {
	return fmt.Sprintf("decode %s at version %d: %v", e.Path, e.Version, e.Err)
}
func (e *DecodeError) Unwrap() error { return e.Err }

// LogValue implements slog.LogValuer. It omits the cause and the key, which may reveal a secret.
func (e *DecodeError) LogValue() slog.Value {
	cause, ok := document.Redact(e.Err)
	if !ok {
		cause = "invalid document"
	}
	return slog.StringValue(fmt.Sprintf("decode %s at version %d: %s", e.Path, e.Version, cause))
}

// wrapReadError adds the name of an operation to err. It returns a *DecodeError unwrapped, because
// log/slog would otherwise print its full text.
func wrapReadError(operation string, err error) error {
	if invalid, ok := errors.AsType[*DecodeError](err); ok {
		return invalid
	}
	return fmt.Errorf("%s: %w", operation, err)
}

// FieldError describes an error at a specific location in a document.
type FieldError struct {
	Line int    // starts at 1; 0 if unknown
	Key  string // such as limits.max or servers[2].port; empty if the error concerns no key
	Err  error
}

func (e *FieldError) Error() string {
	return (&document.Error{Line: e.Line, Key: e.Key, Err: e.Err}).Error()
}
func (e *FieldError) Unwrap() error { return e.Err }

// rewordedError wraps an error and replaces its message.
type rewordedError struct {
	text string
	err  error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.err }
