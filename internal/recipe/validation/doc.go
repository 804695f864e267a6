// Package validation compiles validation rules and checks values against them, with bounded work.
// Package coord/config/rules is its public interface. Members call it directly, because they share
// one [Budget] among the values of a transaction.
//
// Read budget.go first, and then checker.go. The files named schema*.go and cel*.go count the work
// of the JSON Schema and CEL libraries, and pattern.go counts that of regular expressions.
package validation
