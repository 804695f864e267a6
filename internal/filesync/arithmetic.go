package filesync

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"

	"github.com/Masterminds/sprig/v3"
)

// numberFunctions returns the template functions for conversions, integers and comparisons.
func numberFunctions() template.FuncMap {
	add, multiply := integerOperation((*big.Int).Add), integerOperation((*big.Int).Mul)
	largest := func(n int64, more ...int64) int64 { return slices.Max(append(more, n)) }
	roundDuration := sprig.GenericFuncMap()["durationRound"].(func(any) string)
	return template.FuncMap{
		"int":       conversion(func(v any) (int, error) { return toInt(truncateOnly(v)) }),
		"int64":     conversion(truncateOnly),
		"atoi":      conversion(func(v any) (int, error) { return toInt(toInteger(v)) }),
		"float64":   conversion(toFloat),
		"toDecimal": conversion(parseOctal),

		"add":     add,
		"add1":    func(n int64) (int64, error) { return add(n, 1) },
		"sub":     func(a, b int64) (int64, error) { return integerOperation((*big.Int).Sub)(a, b) },
		"mul":     multiply,
		"div":     division((*big.Int).Quo),
		"mod":     division((*big.Int).Rem),
		"max":     largest,
		"biggest": largest,
		"min":     func(n int64, more ...int64) int64 { return slices.Min(append(more, n)) },

		"until": func(count int) ([]int, error) {
			list, err := untilStep(0, max(count, 0), 1)
			return list, cmp.Or(err, require(count >= 0, "the count is negative"))
		},
		"untilStep": untilStep,
		"seq":       sequenceText,

		"duration": func(seconds int64) (string, error) {
			nanoseconds, err := multiply(seconds, int64(time.Second))
			return time.Duration(nanoseconds).String(), err
		},
		"durationRound": func(v any) (string, error) {
			switch v := v.(type) {
			case time.Time:
				return roundDuration(v), nil
			case string:
				d, err := time.ParseDuration(trim(v))
				return roundDuration(int64(d)), err
			}
			nanoseconds, err := toInteger(v)
			if d := time.Duration(nanoseconds); d != 0 && d.Abs() < time.Second {
				return "", usageError(`a number counts as nanoseconds: convert seconds with "duration"`)
			}
			return roundDuration(nanoseconds), err
		},

		"lt": ordering(-1),
		"le": ordering(-1, 0),
		"gt": ordering(1),
		"ge": ordering(1, 0),
		"eq": equalsAny,
		"ne": func(a, b any) (bool, error) {
			equal, err := equals(a, b)
			return !equal, err
		},
	}
}

// conversion makes convert return null for a null or blank value. The template can then replace the
// result with "default", but cannot use it as a number.
func conversion[T any](convert func(any) (T, error)) converter {
	return func(v any) (any, error) {
		if text, ok := v.(string); v == nil || ok && trim(text) == "" {
			return nil, nil
		}
		return convert(v)
	}
}

func truncateOnly(v any) (int64, error) {
	n, _, err := truncate(v)
	return n, err
}

func toInt(n int64, err error) (int, error) {
	return int(n), cmp.Or(err, require(int64(int(n)) == n, errOutOfRange))
}

func parseOctal(v any) (int64, error) {
	v, err := toPrintable(v)
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(trim(fmt.Sprint(v)), 8, 64)
	return n, require(err == nil, "want an octal number")
}

// integerOperation returns a function that applies op from left to right, and fails on overflow.
func integerOperation(op func(z, x, y *big.Int) *big.Int) func(int64, ...int64) (int64, error) {
	return func(first int64, rest ...int64) (int64, error) {
		result := big.NewInt(first)
		for _, n := range rest {
			op(result, result, big.NewInt(n))
		}
		return result.Int64(), require(result.IsInt64(), errOutOfRange)
	}
}

func division(op func(z, x, y *big.Int) *big.Int) func(a, b int64) (int64, error) {
	return func(a, b int64) (int64, error) {
		if b == 0 {
			return 0, usageError("division by zero")
		}
		return integerOperation(op)(a, b)
	}
}

// untilStep returns the integers from start up to, but not including, stop.
func untilStep(start, stop, step int) ([]int, error) {
	if step == 0 {
		return nil, usageError("the step is zero")
	} else if cmp.Compare(stop, start) != cmp.Compare(step, 0) {
		return []int{}, nil
	}
	distance, stride := uint(stop-start), uint(step) // unsigned, so that neither can overflow
	if step < 0 {
		distance, stride = -distance, -stride
	}
	count := (distance-1)/stride + 1
	if err := checkSize(float64(count), itemSize); err != nil {
		return nil, err
	}

	list := make([]int, count)
	for i := range list {
		list[i] = start + i*step
	}
	return list, nil
}

// sequenceText implements "seq LAST", "seq FIRST LAST" and "seq FIRST STEP LAST".
func sequenceText(args ...int) (string, error) {
	if len(args) == 0 || len(args) > 3 {
		return "", usageError("want 1 to 3 arguments")
	}
	first, last := 1, args[len(args)-1]
	if len(args) > 1 {
		first = args[0]
	}
	step := cmp.Or(cmp.Compare(last, first), 1)
	if len(args) == 3 {
		step = args[1]
	}
	stop := last + cmp.Compare(step, 0)
	if step > 0 && stop < last || step < 0 && stop > last {
		return "", errOutOfRange
	}

	list, err := untilStep(first, stop, step)
	digits := max(len(strconv.Itoa(first)), len(strconv.Itoa(last)))
	if err := cmp.Or(err, checkSize(len(list), digits+1)); err != nil {
		return "", err
	}
	return strings.Trim(fmt.Sprint(list), "[]"), nil
}
