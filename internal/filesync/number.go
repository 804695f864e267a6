package filesync

import (
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/document"
)

const (
	errNotNumber  usageError = "want a decimal number without a unit"
	errFraction   usageError = `want an integer, got a fraction: use a function such as "mulf", or truncate it with "int"`
	errOctal      usageError = `YAML reads a number with a leading zero as octal: use "toDecimal" to accept that, or "toString" to read it as decimal`
	errOutOfRange usageError = "the number is out of range"
)

// spelledNumber is a number, such as 1.10 or 000415, that prints as it was written but computes and
// compares by value.
type spelledNumber struct {
	text    string
	json    string // empty if JSON cannot keep the number
	value   any
	notYAML bool // a YAML 1.1 parser would read text as a string, and no YAML document had it
}

func (n spelledNumber) String() string { return n.text }

func (n spelledNumber) MarshalJSON() ([]byte, error) {
	return []byte(n.json), require(n.json != "",
		"JSON has no number with a leading zero or plus sign, and no infinity: quote it in the document")
}

func (n spelledNumber) MarshalYAML() (any, error) {
	if _, err := toFloat(n.value); err != nil || n.notYAML { // TOML's inf and nan are strings too
		return n.value, nil
	}
	return json.Number(n.text), nil
}

// notYAML11 matches the numbers of JSON and TOML that YAML 1.1 lacks, such as 1e6 and 0o755.
var notYAML11 = regexp.MustCompile(`^(0o|[^.x]*[eE]|[^x]*[eE]\d)`)

// addSpellings replaces the numbers in the value of node, in place, with spelledNumbers if they
// would not otherwise be printed and encoded as they were written.
func addSpellings(value any, node *document.Node, format document.Format) any {
	switch v := value.(type) {
	case []any:
		for i, item := range node.Items {
			v[i] = addSpellings(v[i], item, format)
		}
	case map[string]any:
		for i, key := range node.Keys {
			v[key] = addSpellings(v[key], node.Items[i], format)
		}
	case int64, uint64, float64:
		if node.Text != fmt.Sprint(v) || strings.Contains(node.Text, "e") {
			encoded, err := node.JSON()
			if err != nil {
				encoded = nil // fails only if the template encodes this number
			}
			notYAML := format != document.YAML && notYAML11.MatchString(node.Text)
			return spelledNumber{node.Text, string(encoded), v, notYAML}
		}
	}
	return value
}

// spellFloat keeps a float, such as 1600000, from being printed with an exponent. It returns any
// other value unchanged.
func spellFloat(v any) any {
	switch x, ok := v.(float64); {
	case ok && x == 0:
		return 0.0 // and not -0
	case ok && strings.Contains(fmt.Sprint(x), "e"):
		text := strconv.FormatFloat(x, 'f', -1, 64)
		return spelledNumber{text: text, json: text, value: x}
	}
	return v
}

func stripSpelling(v any) any {
	if n, ok := v.(spelledNumber); ok {
		return n.value
	}
	return v
}

// stripZero prepares v for a test by package template, for which every struct is true.
func stripZero(v any) any {
	if isTrue(v) {
		return v
	}
	return stripSpelling(v)
}

var decimalNumber = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?$`)

// toFloat converts a finite number, or a string with a decimal one.
func toFloat(v any) (x float64, err error) {
	switch n := reflect.ValueOf(stripSpelling(v)); {
	case isAmbiguousOctal(v):
		return 0, errOctal
	case isNumber(v):
		x = n.Convert(reflect.TypeFor[float64]()).Float()
	case n.Kind() != reflect.String:
		return 0, wrongType("a number", v)
	case !decimalNumber.MatchString(trim(n.String())):
		return 0, errNotNumber
	default:
		x, _ = strconv.ParseFloat(trim(n.String()), 64) // infinite if out of range
	}
	return x, require(!math.IsInf(x, 0) && !math.IsNaN(x), errOutOfRange)
}

// truncate is like toFloat, but returns the integer part, and whether that is the whole number.
func truncate(v any) (n int64, whole bool, err error) {
	if x := reflect.ValueOf(stripSpelling(v)); x.CanInt() && !isAmbiguousOctal(v) {
		return x.Int(), true, nil
	} else if x.Kind() == reflect.String {
		if n, err := strconv.ParseInt(trim(x.String()), 10, 64); err == nil {
			return n, true, nil
		}
	}
	x, err := toFloat(v)
	if math.Abs(x) >= 1<<53 { // its last digits may have been lost
		if spelled, _ := v.(spelledNumber); err == nil && strings.ContainsAny(spelled.text, "eE") {
			if exact, ok := new(big.Rat).SetString(spelled.text); ok && exact.IsInt() {
				return exact.Num().Int64(), true, require(exact.Num().IsInt64(), errOutOfRange)
			}
		}
		return 0, false, errOutOfRange
	}
	return int64(x), x == math.Trunc(x), err
}

// toInteger is like truncate, but refuses a fraction.
func toInteger(v any) (int64, error) {
	n, whole, err := truncate(v)
	if err != nil {
		return 0, err
	}
	return n, require(whole, errFraction)
}

func isNumber(v any) bool {
	n := reflect.ValueOf(stripSpelling(v))
	return n.CanInt() || n.CanUint() || n.CanFloat()
}

// isAmbiguousOctal reports whether v is a YAML number, such as 010, that would have another value
// in text.
func isAmbiguousOctal(v any) bool {
	n, _ := v.(spelledNumber)
	value, isInteger := n.value.(int64)
	if !isInteger {
		return false
	}
	decimal, err := strconv.ParseInt(n.text, 10, 64)
	return err == nil && decimal != value
}
