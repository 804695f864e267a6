package config

import (
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/document"
)

// Codec turns values into a znode's data and back. Implementations may be called concurrently.
type Codec interface {
	Encode(v any) ([]byte, error)
	// Decode must not modify or retain data. into points to a zero value, or to a copy of the
	// value given to WithFieldDefaults.
	Decode(data []byte, into any) error
}

// Format is a well-known Codec. Fields that the program's type lacks are ignored, so that old
// programs can read what new ones write: see Strict.
//
// Documents are text in UTF-8, or in UTF-16 with a byte-order mark. A document that says nothing,
// such as an empty one, null or comments alone, is an error, and so is a value that its field can't
// hold. Errors are a *FieldError where a line is known.
type Format string

const (
	// JSON uses the tags and marshalers of encoding/json. Durations may also be strings like "30s".
	JSON Format = "json"
	// YAML is data as one YAML document, with the tags of github.com/goccy/go-yaml.
	YAML Format = "yaml"
	// TOML is data as a TOML document, with the tags of github.com/pelletier/go-toml/v2.
	TOML Format = "toml"
	// DotEnv is lines of NAME=value. It reads a struct with the tags of github.com/caarlos0/env, or
	// a map[string]string. It writes the map only.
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
	// A document that a library stumbles over must not end every program that reads it.
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%s can't be read: %v", f, p)
		}
	}()
	if f == "" { // would enable format detection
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
		// e stays in the chain for document.Redact.
		return &FieldError{Line: e.Line, Key: e.Key, Err: &reworded{e.Err.Error(), err}}
	}
	return err
}

// Strict is the same format, but a field that the program's type lacks is an error: it finds
// misspelt names. Programs that use it must be upgraded before a document has new fields.
func (f Format) Strict() Codec { return strict{f} }

type strict struct{ Format }

func (s strict) Decode(data []byte, into any) error { return s.read(data, into, true) }

// DecodeError says that a znode's data can't be decoded.
type DecodeError struct {
	Path    string
	Version int32 // the znode's data version
	Err     error // the codec's
}

func (e *DecodeError) Error() string {
	return fmt.Sprintf("decode %s at version %d: %v", e.Path, e.Version, e.Err)
}
func (e *DecodeError) Unwrap() error { return e.Err }

// FieldError says where a document is wrong.
type FieldError struct {
	Line int    // from 1; 0: not known
	Key  string // like limits.max or servers[2].port; empty: no key is to blame
	Err  error
}

func (e *FieldError) Error() string {
	return (&document.Error{Line: e.Line, Key: e.Key, Err: e.Err}).Error()
}
func (e *FieldError) Unwrap() error { return e.Err }

// reworded is an error of a library in plain words.
type reworded struct {
	text string
	err  error
}

func (e *reworded) Error() string { return e.text }
func (e *reworded) Unwrap() error { return e.err }
