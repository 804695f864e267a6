package filesync

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
)

const errWhiteSpace usageError = `the strings differ only in surrounding white space, such as a final newline: use "trim"`

// ordering returns a function such as "lt", which is true for the given results of cmp.Compare.
// Numbers are ordered by value, even if they are in text. Two strings with the same value, such as
// "1.1" and "1.10", are ordered as text, because "eq" distinguishes them.
func ordering(results ...int) func(a, b any) (bool, error) {
	return func(a, b any) (bool, error) {
		x, y := reflect.ValueOf(a), reflect.ValueOf(b)
		areStrings := x.Kind() == reflect.String && y.Kind() == reflect.String
		if m, n := toExactNumber(a), toExactNumber(b); m != nil && n != nil {
			order := m.Cmp(n)
			if order == 0 && areStrings {
				order = strings.Compare(trim(x.String()), trim(y.String()))
			}
			return slices.Contains(results, order), nil
		}
		if !areStrings {
			return false, comparisonError(a, b)
		}
		return slices.Contains(results, strings.Compare(x.String(), y.String())), nil
	}
}

// equalsAny implements "eq". An exact match takes precedence over the error for a near match or
// for null.
func equalsAny(a, b any, more ...any) (_ bool, ambiguous error) {
	for _, other := range append([]any{b}, more...) {
		if ok, err := equals(a, other); errors.Is(err, errWhiteSpace) || errors.Is(err, errNull) {
			ambiguous = err
		} else if ok || err != nil {
			return ok, err
		}
	}
	return false, ambiguous
}

// nilLiteral replaces the keyword nil in a call of "eq" or "ne". That call tests for presence, so
// it accepts a number, which a null that stands for a missing number does not.
type nilLiteral struct{}

func isNil(v any) bool {
	if x := reflect.ValueOf(v); x.Kind() == reflect.Map || x.Kind() == reflect.Slice {
		return x.IsNil()
	}
	return v == nil || v == nilLiteral{}
}

func equals(a, b any) (bool, error) {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	switch {
	case a == nilLiteral{} || b == nilLiteral{}:
		return isNil(a) && isNil(b), nil
	case x.Kind() == reflect.String && y.Kind() == reflect.String:
		s, t := x.String(), y.String()
		return s == t, require(s == t || trim(s) != trim(t) || trim(s) == "", errWhiteSpace)
	case isNumber(a) && isNumber(b):
		return ordering(0)(a, b)
	case isNumber(a) || isNumber(b): // null must not pass for a number other than 0
	case a == nil || b == nil, x.Kind() == y.Kind() && x.Comparable():
		return a == b, nil
	}
	return false, comparisonError(a, b)
}

func comparisonError(a, b any) error {
	if a == nil || b == nil {
		return errNull
	}
	message := fmt.Sprintf("cannot compare %T with %T", stripSpelling(a), stripSpelling(b))
	if isNumber(a) != isNumber(b) {
		message += `: convert text with "int" or "float64"`
	}
	return usageError(message)
}

// toExactNumber is like toFloat, but does not round integers. It returns nil if v is not a number.
func toExactNumber(v any) *big.Float {
	n := reflect.ValueOf(stripSpelling(v))
	switch {
	case n.CanInt():
		return new(big.Float).SetInt64(n.Int())
	case n.CanUint():
		return new(big.Float).SetUint64(n.Uint())
	case n.CanFloat() && !math.IsNaN(n.Float()):
		return big.NewFloat(n.Float())
	}

	x, err := toFloat(v)
	if err != nil {
		return nil
	} else if integer, ok := new(big.Int).SetString(trim(n.String()), 10); ok {
		return new(big.Float).SetInt(integer)
	}
	return big.NewFloat(x)
}
