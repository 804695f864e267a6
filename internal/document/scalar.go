package document

import (
	"math"
	"reflect"
	"strconv"
	"strings"
)

// untypedScalar returns the value for a field of type any. Applications use type assertions on
// these values, so the Go types are part of each format's contract.
func (d *decoder) untypedScalar(n *Node) any {
	i, isInt := n.value.(int64)
	switch {
	case d.format == JSON && n.Kind == Number:
		return n.float()
	case d.format == YAML && isInt && i >= 0:
		return uint64(i)
	case d.format == TOML && n.native != nil:
		return n.native
	}
	return n.value
}

// float returns the value of a Number.
func (n *Node) float() float64 {
	return reflect.ValueOf(n.value).Convert(reflect.TypeFor[float64]()).Float()
}

// unquote converts a String node that contains a decimal number to a Number node. It returns any
// other node unchanged.
func unquote(n *Node) *Node {
	if value, err := parseDecimal(n.Text); err == nil {
		return &Node{Kind: Number, Text: n.Text, value: value}
	}
	return n
}

// setScalar stores n in v and reports whether v can represent it.
func (d *decoder) setScalar(n *Node, v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		v.SetString(n.Text)
		return n.Kind == String || d.format == YAML // YAML strings need no quotes
	case reflect.Bool:
		b, ok := n.value.(bool)
		v.SetBool(b)
		return ok
	}
	if n.Kind == String && d.format == YAML {
		n = unquote(n)
	}
	switch {
	case n.Kind != Number:
		return false
	case v.CanFloat():
		f := n.float()
		if v.Kind() == reflect.Float32 && strings.Contains(n.Text, ".") {
			if nearest, err := strconv.ParseFloat(n.Text, 32); err == nil {
				f = nearest // avoids rounding twice
			}
		}
		v.SetFloat(f)
		return !v.OverflowFloat(f) && (d.format != JSON || !math.IsInf(f, 0))
	}
	return setInteger(n.value, v)
}

func setInteger(value any, v reflect.Value) bool {
	// Accept a float as an integer only if it is small enough to be exact. Larger ones may have
	// been rounded during parsing.
	if f, ok := value.(float64); ok && f == math.Trunc(f) && math.Abs(f) < 1<<53 {
		value = int64(f)
	}
	if i, ok := value.(int64); ok && v.CanInt() {
		v.SetInt(i)
		return !v.OverflowInt(i)
	} else if ok && i >= 0 {
		value = uint64(i)
	}
	if u, ok := value.(uint64); ok && v.CanUint() {
		v.SetUint(u)
		return !v.OverflowUint(u)
	}
	return false
}

// formatFloat spells a float so that format f parses it as one.
func formatFloat(x float64, bits int, f Format) string {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		text := strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(x, 'g', -1, bits), "+"))
		if f == YAML {
			return text[:len(text)-3] + "." + text[len(text)-3:]
		}
		return text
	}
	notation := byte('f')
	if abs := math.Abs(x); abs != 0 && (abs < 1e-6 || abs >= 1e21) {
		notation = 'e'
	}
	text := strconv.FormatFloat(x, notation, -1, bits)
	if f == JSON || strings.Contains(text, ".") {
		return text
	}
	mantissa, _, _ := strings.Cut(text, "e")
	return mantissa + ".0" + text[len(mantissa):]
}
