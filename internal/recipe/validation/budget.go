package validation

import "errors"

// work is an amount of computation. It is counted and never measured, so the speed and load of a
// member do not affect which values it accepts. The weights in this package are chosen so that one
// unit takes roughly a nanosecond.
//
// Raising a weight or lowering a limit can reject values that clusters already store.
type work int64

const (
	// maxCheckWork limits the check of one parsed value against one rule.
	maxCheckWork work = 2e9
	// maxCompileWork limits the compilation of a transaction's new rules.
	maxCompileWork work = 2e9
	// maxTxnWork limits a transaction. It covers the largest release: parsing 4 MiB of the densest
	// YAML without aliases, which has a node for every two bytes, and maxCheckWork for each MiB.
	maxTxnWork work = 12e9
)

var (
	errCheckWork   = errors.New("validation work limit exceeded: split the value, or simplify the rule")
	errCompileWork = errors.New("compilation work limit exceeded: use fewer or less deeply nested subschemas and expressions, and smaller patterns")
	errTxnWork     = errors.New("the transaction's validation work limit is exceeded: write fewer values at a time, use fewer YAML aliases, or simplify the rules")
)

// Budget limits the validation work of one transaction. The zero value is an unused budget. It is
// not safe for concurrent use.
//
// Neither the size of a value nor that of a rule bounds this work: YAML aliases expand, schemas
// recurse, and CEL loops nest. Parsing, checking and the compilation of new rules are therefore all
// counted. Each of these steps has a limit of its own, and the sum is tested between steps.
// Compiling a stored rule is not counted, because the result would depend on the member's cache.
type Budget struct {
	used     work
	compiled work // the part of used that was spent on new rules
}

func (b *Budget) spend(w work) error {
	b.used += w
	if b.used > maxTxnWork {
		return errTxnWork
	}
	return nil
}

// spendCompiling counts work that compiling a rule is about to take. The budget of a stored rule is
// nil, and has no limit.
func (b *Budget) spendCompiling(w work) error {
	if b == nil {
		return nil
	}
	b.compiled += w
	if b.compiled > maxCompileWork {
		return errCompileWork
	}
	return b.spend(w)
}
