package config

import (
	"errors"
	"reflect"
	"strings"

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
	clearEmptyFields(reflect.ValueOf(into).Elem(), values, "")
	for _, name := range d.Root.Keys {
		if strict && !used[name] {
			return locate(name, document.ErrUnknownField)
		}
	}
	return nil
}

// clearEmptyFields clears the strings, slices and maps of struct v whose variable is present but
// empty. The env library skips such variables, which would leave field defaults in place.
func clearEmptyFields(v reflect.Value, values map[string]string, prefix string) {
	for i := range v.NumField() {
		field, tag := reflect.Indirect(v.Field(i)), v.Type().Field(i).Tag
		name, _, _ := strings.Cut(tag.Get("env"), ",")
		if !field.CanSet() || name == "-" {
			continue
		}
		switch field.Kind() {
		case reflect.Struct:
			clearEmptyFields(field, values, prefix+tag.Get("envPrefix"))
		case reflect.String, reflect.Slice, reflect.Map:
			if value, ok := values[prefix+name]; ok && name != "" && value == "" {
				field.SetZero()
			}
		}
	}
}
