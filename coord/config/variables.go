package config

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/caarlos0/env/v11"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/text/confparse"
)

// variables holds environment variables or flags that override fields of a document, and the name
// of their source for error messages.
type variables struct {
	from, prefix string
	values       map[string]string
}

// WithEnv lets environment variables override fields of the document. The variables are read once,
// when Bind is called. T must be a struct with github.com/caarlos0/env tags, and prefix is
// prepended to each tag: with the prefix SHOP_, SHOP_LIMIT sets the field tagged env:"LIMIT". Empty
// variables are ignored. Set and Update do not write the overrides to the znode.
//
// The tag envDefault is ignored, because it would override the document. Use [WithFieldDefaults].
func WithEnv[T any](prefix string) Option[T] {
	return func(b *Value[T]) {
		v := variables{from: "the environment", prefix: prefix, values: make(map[string]string)}
		for _, entry := range os.Environ() {
			name, value, _ := strings.Cut(entry, "=")
			v.values[name] = value
		}
		b.overrides = append(b.overrides, v)
	}
}

// WithFlags lets command-line flags override fields of the document. Only flags that were set
// explicitly apply. flags must be a parsed *flag.FlagSet or *pflag.FlagSet. The flag --new-checkout
// sets the field tagged env:"NEW_CHECKOUT". If both WithEnv and WithFlags set a field, the later
// option wins.
//
// The value of a slice field is split at commas. That applies even to the elements of a pflag
// StringArray, so an element cannot contain a comma.
func WithFlags[T any, F *flag.Flag | *pflag.Flag](flags interface{ Visit(f func(F)) }) Option[T] {
	return func(b *Value[T]) {
		v := variables{from: "the command line", values: make(map[string]string)}
		flags.Visit(func(f F) {
			name, value := valueOf(f)
			v.values[strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = value
		})
		b.overrides = append(b.overrides, v)
	}
}

func valueOf(f any) (name, value string) {
	switch f := f.(type) {
	case *flag.Flag:
		return f.Name, f.Value.String()
	case *pflag.Flag:
		if list, ok := f.Value.(pflag.SliceValue); ok {
			return f.Name, strings.Join(list.GetSlice(), ",")
		}
		return f.Name, f.Value.String()
	}
	return "", ""
}

// override applies the WithEnv and WithFlags overrides to a decoded value.
func (o *options[T]) override(into *T) error {
	for _, v := range o.overrides {
		if _, err := setVariables(into, v.values, v.prefix); err != nil {
			return fmt.Errorf("%s: %w", v.from, err)
		}
	}
	return nil
}

// setVariables assigns values to the env-tagged fields of a struct, and returns the variable names
// that the struct declares. For an invalid value, it returns a *FieldError that names the variable.
func setVariables(
	into any, values map[string]string, prefix string,
) (used map[string]bool, err error) {
	if reflect.TypeOf(into).Elem().Kind() != reflect.Struct {
		return nil, fmt.Errorf("environment variables can be decoded only into a struct with env tags, not a %v", reflect.TypeOf(into).Elem())
	}
	used = make(map[string]bool)
	opts := env.Options{
		Environment: values, Prefix: prefix,
		// disable envDefault tags, which would override the document
		DefaultValueTagName: "envNoDefault",
		OnSet:               func(name string, _ any, _ bool) { used[name] = true },
		// The env library limits int and uint to 32 bits, and accepts no days in a duration.
		FuncMap: map[reflect.Type]env.ParserFunc{
			reflect.TypeFor[int]():  func(s string) (any, error) { return strconv.Atoi(s) },
			reflect.TypeFor[uint](): parseUint,
			reflect.TypeFor[time.Duration](): func(s string) (any, error) {
				return confparse.ParseDuration(s)
			},
		},
	}
	if err = env.ParseWithOptions(into, opts); err == nil {
		if len(used) == 0 {
			return nil, fmt.Errorf("no field of %v has an env tag", reflect.TypeOf(into).Elem())
		}
		return used, nil
	}
	// The library's error names the field rather than the variable, so parse each variable
	// separately to find the invalid one.
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !used[name] {
			continue
		}
		opts.Environment = map[string]string{name: values[name]}
		one := env.ParseWithOptions(reflect.New(reflect.TypeOf(into).Elem()).Interface(), opts)
		if wrong, ok := errors.AsType[env.ParseError](one); ok {
			text := fmt.Sprintf("want %v, found %.40q", wrong.Type, values[name])
			if strings.HasSuffix(wrong.Type.String(), "time.Duration") { // also in a pointer, slice or map
				text += ": use a number with a unit of ms, s, m, h or d, such as 30s"
			}
			return nil, &FieldError{Key: name, Err: &rewordedError{text, wrong}}
		}
	}
	return nil, err
}

func parseUint(s string) (any, error) {
	n, err := strconv.ParseUint(s, 10, strconv.IntSize)
	return uint(n), err
}
