package filesync

import (
	"cmp"
	"encoding/base32"
	"encoding/base64"
	"fmt"
	"maps"
	"math"
	"reflect"
	"strings"
	"text/template"

	"github.com/Masterminds/sprig/v3"

	"github.com/strata-coord/strata/internal/document"
)

// usageError describes an argument that a template cannot use. It never quotes the argument, so it
// may be logged even if that is a protected value.
type usageError string

func (e usageError) Error() string { return string(e) }

const errNull usageError = `the template uses a null or missing value: use "default" or "with" if it is optional`

// newLibrary returns the template functions that depend only on their arguments. A random result
// would make every pass rewrite the file and reload the service. The deprecated randInt remains
// because users' templates may use it.
//
// Sprig hides most errors: it reads "512\n" and "10k" as 0, prints null as "" or "<nil>", and
// returns some error messages as results. Such a result would be installed on every host, so a
// function of the library must fail instead. Three steps ensure that:
//
//  1. A function that has a "must" variant is replaced by that variant.
//  2. A function that hides an error of its own is replaced by one from replacements.
//  3. Every function becomes a strictFunction, which converts and checks its arguments.
func newLibrary() template.FuncMap {
	f := sprig.HermeticTxtFuncMap()
	for name := range f {
		if strings.HasPrefix(name, "gen") || strings.HasPrefix(name, "encrypt") {
			delete(f, name)
		}
	}
	for _, name := range []string{"ago", "bcrypt", "htpasswd", "shuffle"} {
		delete(f, name)
	}

	mustNames := make(map[string]string) // by the name of the plain variant
	for name := range f {
		if must := "must" + strings.ToUpper(name[:1]) + name[1:]; f[must] != nil {
			f[name], mustNames[name] = f[must], must
		}
	}
	maps.Copy(f, replacements())

	converters, checks := untypedConverters(), preconditions()
	for name, fn := range f {
		f[name] = strictFunction{reflect.ValueOf(fn), converters[name], checks[name]}.call
	}
	for name, must := range mustNames {
		f[must] = f[name]
	}
	return f
}

// replacements returns the functions that replace or extend those of sprig and package template.
func replacements() template.FuncMap {
	f := template.FuncMap{
		"fromJson":   parserFor(document.JSON),
		"fromYaml":   parserFor(document.YAML),
		"fromToml":   parserFor(document.TOML),
		"fromDotenv": parserFor(document.DotEnv),
		"toYaml":     encodeYAML,
		"trim":       trim,
		"b64dec":     decoderFor(base64.StdEncoding.DecodeString),
		"b32dec":     decoderFor(base32.StdEncoding.DecodeString),
		"decryptAES": decryptAES,

		"default":        applyDefault,
		"coalesce":       coalesce,
		"merge":          mergerFor(false),
		"mergeOverwrite": mergerFor(true),
		"keys":           sortedKeys,
		"values":         sortedValues,
		"has":            hasItem,
		"without":        omitItems,
		"compact":        compact,
		"slice":          sliceList,
		"deepCopy":       deepCopy,

		"not":      func(v any) bool { return !isTrue(v) },
		"all":      allTrue,
		"printf":   formatValues,
		"print":    fmt.Sprint,
		"println":  fmt.Sprintln,
		"html":     template.HTMLEscaper,
		"js":       template.JSEscaper,
		"urlquery": template.URLQueryEscaper,
	}
	maps.Copy(f, numberFunctions())
	return f
}

// converter returns the form of a value that a function needs, or an error if there is none.
type converter func(any) (any, error)

func unchanged(v any) (any, error) { return v, nil }

// untypedConverters returns the converters for parameters of type any, by the function's name. The
// default is toPrintable, because sprig converts most such arguments to text.
func untypedConverters() map[string]converter {
	all := make(map[string]converter)
	assign := func(c converter, names string) {
		for name := range strings.FieldsSeq(names) {
			all[name] = c
		}
	}
	assign(unchanged, "default coalesce all ternary list tuple dict set dig append push prepend concat")
	assign(unchanged, "first last rest initial reverse uniq compact chunk slice has without deepCopy")
	assign(unchanged, "int int64 float64 atoi toDecimal durationRound eq ne lt le gt ge")
	assign(func(v any) (any, error) { return stripSpelling(v), nil },
		"empty deepEqual kindOf kindIs typeOf typeIs typeIsLike")
	assign(func(v any) (any, error) { return toFloat(v) },
		"addf add1f subf mulf divf maxf minf ceil floor round")
	assign(toCondition, "not any")
	assign(toPrintableList, "join sortAlpha toStrings")
	assign(func(v any) (any, error) {
		return (&copier{convert: toEncodable, itemSize: yamlItemSize}).copy(v, 0)
	}, "toYaml")
	assign(func(v any) (any, error) { return mapScalars(v, toJSONScalar) },
		"toJson toPrettyJson toRawJson")
	return all
}

// strictFunction is a template function that fails unless it can use all its arguments.
type strictFunction struct {
	fn      reflect.Value
	untyped converter              // for parameters of type any; if nil, toPrintable
	check   func(args []any) error // receives the converted arguments; may be nil
}

// call converts the arguments, and calls the function. Some functions of sprig report an error by
// panicking, which package template turns into an error of the template.
func (s strictFunction) call(args ...any) (any, error) {
	t := s.fn.Type()
	last := t.NumIn() - 1
	if t.IsVariadic() && len(args) < last {
		return nil, usageError(fmt.Sprintf("want at least %d arguments, got %d", last, len(args)))
	} else if !t.IsVariadic() && len(args) != t.NumIn() {
		return nil, usageError(fmt.Sprintf("want %d arguments, got %d", t.NumIn(), len(args)))
	}

	in := make([]reflect.Value, len(args))
	for i, arg := range args {
		param := t.In(min(i, last))
		if t.IsVariadic() && i >= last {
			param = param.Elem()
		}
		var err error
		if in[i], err = s.convert(spellFloat(arg), param); err != nil {
			return nil, fmt.Errorf("argument %d: %w", i+1, err)
		}
		args[i] = in[i].Interface()
	}
	if s.check != nil {
		if err := s.check(args); err != nil {
			return nil, err
		}
	}

	out := s.fn.Call(in)
	if err, failed := out[len(out)-1].Interface().(error); failed {
		return nil, err
	}
	result := out[0].Interface()
	return spellFloat(result), checkResultRange(reflect.ValueOf(result))
}

// convert returns arg as a value of the parameter's type.
func (s strictFunction) convert(arg any, param reflect.Type) (_ reflect.Value, err error) {
	v := reflect.New(param).Elem()
	switch {
	case v.CanInt() || v.CanUint():
		n, err := toInteger(arg)
		if v.CanInt() && !v.OverflowInt(n) || v.CanUint() && !v.OverflowUint(uint64(n)) {
			return reflect.ValueOf(n).Convert(param), err
		}
		return v, cmp.Or(err, error(errOutOfRange))
	case v.CanFloat():
		arg, err = toFloat(arg)
	case v.Kind() == reflect.Interface && s.untyped != nil:
		arg, err = s.untyped(arg)
	case v.Kind() == reflect.Interface:
		arg, err = toPrintable(arg)
	case v.Kind() != reflect.Map && arg == nil: // null is an empty map, as it is for "range"
		err = errNull
	}
	if err != nil || arg == nil {
		return v, err
	}
	if !reflect.TypeOf(arg).AssignableTo(param) {
		return v, wrongType(param.String(), arg)
	}
	v.Set(reflect.ValueOf(arg))
	return v, nil
}

func wrongType(want string, got any) error {
	if got == nil {
		return errNull
	}
	message := fmt.Sprintf("want %s, got %T", want, stripSpelling(got))
	if want == "string" {
		message += `: convert it with "toString"`
	}
	return usageError(message)
}

// checkResultRange refuses an infinite number, and keeps a loop from growing a value without limit.
func checkResultRange(v reflect.Value) error {
	switch {
	case v.CanFloat() && (math.IsInf(v.Float(), 0) || math.IsNaN(v.Float())):
		return errOutOfRange
	case v.Kind() == reflect.String:
		return checkSize(v.Len(), 1)
	case v.Kind() == reflect.Slice:
		return checkSize(v.Len(), itemSize)
	}
	return nil
}
