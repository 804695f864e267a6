package validation

import (
	"strconv"
	"strings"

	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// CEL's operators depend on the types of their operands. A document's types depend on its spelling:
// Go writes the float 9 as 9, and an application reads the same 0 from 0, "0" and null. The
// operators in this file therefore differ from CEL's, so that a spelling does not change a verdict.

// isArithmetic reports whether an operator accepts both integers and doubles.
func isArithmetic(name string) bool {
	switch name {
	case operators.Add, operators.Subtract, operators.Multiply, operators.Divide, operators.Negate:
		return true
	}
	return false
}

// promote converts the two operands of an arithmetic call to doubles if one is a double, or if
// integer division with a document's number would drop a fraction. A constant divisor, as in
// "value.size / 2", still truncates. Integers stay integers otherwise, so large ones remain exact.
func promote(c *countedCall, args []ref.Val) {
	if !isArithmetic(c.name) || len(args) != 2 || !isNumber(args[0]) || !isNumber(args[1]) {
		return
	}
	mixed := args[0].Type() == types.DoubleType || args[1].Type() == types.DoubleType
	if mixed || c.exactQuotient && dropsFraction(args[0], args[1]) {
		args[0] = args[0].ConvertToType(types.DoubleType)
		args[1] = args[1].ConvertToType(types.DoubleType)
	}
}

// checkDivision returns an error value if "/" or "%" cannot use a double, or else nil.
func checkDivision(c *countedCall, args []ref.Val) ref.Val {
	switch {
	case c.name == operators.Divide && args[1] == types.Double(0): // CEL would return an infinity
		return types.NewErr("division by zero")
	case c.name == operators.Modulo && (args[0].Type() == types.DoubleType || args[1].Type() == types.DoubleType):
		return types.NewErr("the operator %% needs integers: convert its operands with int()")
	}
	return nil
}

func isNumber(v ref.Val) bool {
	return v.Type() == types.IntType || v.Type() == types.UintType || v.Type() == types.DoubleType
}

// dropsFraction reports whether a double is closer to the quotient than the result of an integer
// division. From 2^53, doubles have no fraction.
func dropsFraction(dividend, divisor ref.Val) bool {
	const limit = 1 << 53
	x, isInt := dividend.(types.Int)
	y, _ := divisor.(types.Int)
	return isInt && y != 0 && x%y != 0 && -limit < x/y && x/y < limit
}

// readsAs reports whether v has another type than the constant, but an application can read the
// constant from it: v is null and the constant is zero or empty, or they differ only by quotes.
func readsAs(v, constant ref.Val) bool {
	if zero, ok := constant.(traits.Zeroer); ok && v == types.NullValue {
		return zero.IsZeroValue()
	}
	return isQuoted(v, constant) || isQuoted(constant, v)
}

// isQuoted reports whether quoted is a string that spells the number or boolean plain.
func isQuoted(quoted, plain ref.Val) bool {
	text, isText := quoted.(types.String)
	if b, isBool := plain.(types.Bool); isText && isBool {
		return strings.EqualFold(string(text), strconv.FormatBool(bool(b)))
	}
	if !isText || !isNumber(plain) {
		return false
	}
	number := text.ConvertToType(types.IntType) // a double would round a large integer
	if types.IsError(number) {
		number = text.ConvertToType(types.DoubleType)
	}
	return plain.Equal(number) == types.True
}

// notEqual implements the operator !=. It is also false if one operand is a constant that an
// application can read from the other.
func (e *evaluation) notEqual(c *countedCall, args []ref.Val) bool {
	const parseByteWork = 5
	for i, constant := range args {
		other := args[1-i]
		if isComputed(c.args[i]) || other.Type() == constant.Type() {
			continue
		}
		e.spend(elementWork + (textLength(other)+textLength(constant))*parseByteWork)
		if readsAs(other, constant) {
			return false
		}
	}
	return !e.equal(args[0], args[1])
}
