package filesync

import (
	"cmp"
	"fmt"
	"io"
	"reflect"
	"strings"
)

// toPrintable returns v in the form in which it is printed. It fails if v is or contains null,
// which would appear as "<no value>", as "<nil>" or not at all.
func toPrintable(v any) (any, error) {
	return mapScalars(v, func(v any) (any, error) {
		switch v.(type) {
		case nil:
			return nil, errNull
		case instance:
			return nil, usageError(`an instance cannot be printed: use a field such as .Addr, or "toJson"`)
		}
		return spellFloat(v), nil
	})
}

// toPrintableList is like toPrintable, but returns a list. A scalar is a list of one item.
func toPrintableList(v any) (any, error) {
	v, err := toPrintable(v)
	switch v.(type) {
	case []any:
		return v, nil
	case map[string]any:
		return nil, wrongType("a list", v)
	}
	return []any{v}, err
}

// formatValues is fmt.Sprintf, but converts each operand for its verb, and fails where package fmt
// would write an error such as "%!d(MISSING)" into the result.
//
// It leaves the parsing of format to package fmt, in two dry runs. The first one finds the operands
// that are not formatted, such as the width for "%*d". The second one checks the format and
// estimates the size.
func formatValues(format string, args ...any) (string, error) {
	var p printer
	operands := make([]any, len(args))
	for i, arg := range args {
		operands[i] = &operand{printer: &p, value: arg}
	}
	fmt.Fprintf(io.Discard, format, operands...)
	for i, arg := range args {
		if !operands[i].(*operand).formatted {
			operands[i] = stripSpelling(arg)
		}
	}

	p = printer{}
	if literals := fmt.Sprintf(strings.ReplaceAll(format, "%%", ""), operands...); strings.Contains(literals, "%!") {
		return "", usageError("the format is invalid, or does not match the number of arguments")
	} else if err := cmp.Or(p.err, checkSize(p.size, 1)); err != nil {
		return "", err
	}

	p.write = true
	return fmt.Sprintf(format, operands...), nil
}

// printer is the state of one run of formatValues.
type printer struct {
	write bool // false in a dry run
	size  int  // the estimated size of the result
	err   error
}

// operand is a fmt.Formatter for an argument of formatValues.
type operand struct {
	*printer
	value     any
	formatted bool
}

func (o *operand) Format(f fmt.State, verb rune) {
	width, _ := f.Width()
	precision, _ := f.Precision()
	v, err := mapScalars(o.value, func(v any) (any, error) {
		text, _ := v.(string)
		o.size += width + precision + len(text)
		return convertForVerb(v, verb)
	})
	o.formatted, o.err = true, cmp.Or(o.err, err)
	if o.write {
		fmt.Fprintf(f, fmt.FormatString(f, verb), v)
	}
}

func convertForVerb(v any, verb rune) (any, error) {
	plain := stripSpelling(v)
	kind := reflect.ValueOf(plain).Kind()
	isText := kind == reflect.String || kind == reflect.Slice // of bytes
	switch {
	case verb == 'v', verb == 't' && kind == reflect.Bool, isText && strings.ContainsRune("sqxX", verb):
		return v, nil
	case verb == 's' || verb == 'q':
		return fmt.Sprint(v), nil
	case strings.ContainsRune("eEfFgG", verb):
		return toFloat(v)
	case !strings.ContainsRune("bcdoOUxX", verb):
		return nil, usageError(fmt.Sprintf("the format has a verb that cannot print a %T", plain))
	case kind == reflect.Uint64, kind == reflect.Int64 && (verb == 'o' || verb == 'O'):
		return plain, nil
	}
	return toInteger(v)
}
