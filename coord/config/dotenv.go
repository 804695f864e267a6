package config

import (
	"errors"

	"github.com/strata-coord/strata/internal/document"
)

// decodeDotEnv stores variables in a map[string]string or in a struct with env tags.
func decodeDotEnv(d *document.Document, into any, strict bool) error {
	if _, ok := into.(*map[string]string); ok {
		return d.Decode(into, strict)
	}
	var values map[string]string
	if err := d.Decode(&values, false); err != nil {
		return err
	}
	locate := func(name string, err error) error {
		return &document.Error{Format: document.DotEnv, Line: d.Root.LineOf([]string{name}),
			Key: name, Err: err}
	}
	used, err := setVariables(into, values, "")
	if e, ok := errors.AsType[*FieldError](err); ok {
		return locate(e.Key, e.Err)
	} else if err != nil {
		return err
	}
	for _, name := range d.Root.Keys {
		if strict && !used[name] {
			return locate(name, document.ErrUnknownField)
		}
	}
	return nil
}
