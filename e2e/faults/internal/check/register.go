package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	searchTimeout = time.Minute
	evidenceOps   = 5 // reported on each side of the point where linearization fails
)

// checkRegister verifies that reads and writes of one znode are linearizable.
func checkRegister(ops History, r *rollback) *Violation {
	if len(ops) == 0 {
		return nil
	}
	observed := make(map[string]bool)
	for _, op := range ops {
		if op.Kind == Read && op.Status == OK {
			observed[op.Value] = true
		}
	}
	// An unknown write that was never read can always be linearized last. Omitting such writes
	// keeps the search from growing exponentially.
	ops = slices.DeleteFunc(ops, func(o Op) bool {
		return o.Status == Failed || o.Status == Unknown && (o.Kind == Read || !observed[o.Value])
	})
	if r != nil {
		return linearize(append(ops, r.backup, r.restore))
	}
	return cmp.Or(checkVersions(ops), linearize(ops))
}

// checkVersions verifies that values and versions correspond one to one.
func checkVersions(ops History) *Violation {
	byValue, byVersion := make(map[string]Op), make(map[int64]Op)
	for _, op := range ops {
		if op.Status != OK {
			continue
		}
		if other, ok := byValue[op.Value]; ok && other.Version != op.Version {
			return violation("duplicate write", other, op)
		}
		if other, ok := byVersion[op.Version]; ok && other.Value != op.Value {
			return violation("two values for one version", other, op)
		}
		byValue[op.Value], byVersion[op.Version] = op, op
	}
	return nil
}

type register struct {
	value, saved string
	restored     bool // versions may repeat, so they no longer identify a value
}

func stepRegister(state, input, _ any) (bool, any) {
	r, op := state.(register), input.(Op)
	legal := true
	switch op.Kind {
	case Read:
		legal = op.Value == r.value
	case Write:
		legal = op.Expect == "" || op.Expect == r.value || r.restored
		r.value = op.Value
	case Backup:
		r.saved = r.value
	case Restore:
		r.value, r.restored = r.saved, true
	}
	return legal, r
}

func linearize(ops History) *Violation {
	slices.SortFunc(ops, func(a, b Op) int { return cmp.Compare(a.latest(), b.latest()) })
	calls := make([]porcupine.Operation, len(ops))
	for i, op := range ops {
		calls[i] = porcupine.Operation{Input: op, Call: int64(op.Call), Return: int64(op.latest())}
	}
	model := porcupine.Model{
		Init: func() any { return register{value: Initial} },
		Step: stepRegister,
	}
	result, info := porcupine.CheckOperationsVerbose(model, calls, searchTimeout)
	switch result {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return violation("linearizability search timed out", ops[0])
	}
	var longest []int
	for _, prefix := range info.PartialLinearizations()[0] {
		if len(prefix) > len(longest) {
			longest = prefix
		}
	}
	stuck := 0
	for slices.Contains(longest, stuck) {
		stuck++
	}
	return violation("not linearizable",
		ops[max(0, stuck-evidenceOps):min(len(ops), stuck+evidenceOps)]...)
}
