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

	"github.com/caarlos0/env/v11"
	"github.com/spf13/pflag"
)

// variables are names and values that count more than a document. from says where they are from.
type variables struct {
	from, prefix string
	values       map[string]string
}

// WithEnv lets environment variables count more than the znode: those that are set when Bind is
// called. T is a struct whose fields have the tags of github.com/caarlos0/env, before which prefix
// stands: with the prefix SHOP_, SHOP_LIMIT sets a field with the tag env:"LIMIT". An empty
// variable sets nothing. Neither Set nor Update writes what the environment says.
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

// WithFlags lets flags count more than the znode: those that were given on the command line. flags
// is a *flag.FlagSet or a *pflag.FlagSet that has been parsed. The flag --new-checkout sets a field
// with the tag env:"NEW_CHECKOUT". Of WithEnv and WithFlags, the later one counts more.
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

// override puts the values of the options into a decoded value.
func (o *options[T]) override(into *T) error {
	for _, v := range o.overrides {
		if _, err := setVariables(into, v.values, v.prefix); err != nil {
			return fmt.Errorf("%s: %w", v.from, err)
		}
	}
	return nil
}

// setVariables puts values into the fields of a struct. It returns which names the struct has.
// Error: a *FieldError with the variable.
func setVariables(
	into any, values map[string]string, prefix string,
) (used map[string]bool, err error) {
	if reflect.TypeOf(into).Elem().Kind() != reflect.Struct {
		return nil, fmt.Errorf("want a struct with env tags, not a %v", reflect.TypeOf(into).Elem())
	}
	used = make(map[string]bool)
	opts := env.Options{
		Environment: values, Prefix: prefix,
		DefaultValueTagName: "envNoDefault", // what is not set stays as the document says
		OnSet:               func(name string, _ any, _ bool) { used[name] = true },
		FuncMap: map[reflect.Type]env.ParserFunc{ // the library's own take 32 bits
			reflect.TypeFor[int]():  func(s string) (any, error) { return strconv.Atoi(s) },
			reflect.TypeFor[uint](): parseUint,
		},
	}
	if err = env.ParseWithOptions(into, opts); err == nil {
		if len(used) == 0 {
			return nil, fmt.Errorf("no field of %v has an env tag", reflect.TypeOf(into).Elem())
		}
		return used, nil
	}
	// The library tells the field, and not the variable: one by one they show which it is.
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !used[name] {
			continue
		}
		opts.Environment = map[string]string{name: values[name]}
		one := env.ParseWithOptions(reflect.New(reflect.TypeOf(into).Elem()).Interface(), opts)
		var wrong env.ParseError
		if errors.As(one, &wrong) {
			return nil, &FieldError{Key: name, Err: &reworded{
				fmt.Sprintf("want %v, found %.40q", wrong.Type, values[name]), wrong}}
		}
	}
	return nil, err
}

func parseUint(s string) (any, error) {
	n, err := strconv.ParseUint(s, 10, strconv.IntSize)
	return uint(n), err
}
