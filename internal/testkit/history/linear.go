package history

import (
	"errors"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/strata-coord/strata/tiers"
)

// register is the state of one znode in the model that the porcupine linearizability checker runs.
type register struct {
	exists  bool
	version int32
	data    string
}

// part is the effect of one call on one znode.
type part struct {
	op   *Op
	path string
}

// checkLinearizable searches, for each znode that a transaction wrote, for an order of the calls
// that agrees with real time and explains all results. It skips ephemeral znodes and ignores zxids.
func (h *history) checkLinearizable() error {
	parts := make(map[string][]porcupine.Operation)
	clients := make(map[*Client]int)
	// unheard holds the requested paths of sequential creates with unknown outcomes, whose
	// resulting names are unknown.
	unheard := make(map[string]bool)
	for _, o := range h.ops {
		if o.txn == nil || o.outcome != Unknown && o.outcome != Open {
			continue
		}
		for i := range o.txn.Ops {
			if op := &o.txn.Ops[i]; op.Kind == tiers.OpCreate && op.Mode.IsSequential() {
				unheard[op.Path] = true
			}
		}
	}
	for _, o := range h.ops {
		if o.outcome == Refused || o.local || o.query != nil && o.outcome == Open {
			continue
		}
		if _, ok := clients[o.client]; !ok {
			clients[o.client] = len(clients)
		}
		end := o.done.seq
		if o.outcome == Unknown || o.outcome == Open {
			end = math.MaxInt64
		}
		for _, path := range o.linearPaths() {
			if !h.ephemeral[path] && !unheard[sequence(path)] {
				parts[path] = append(parts[path], porcupine.Operation{
					ClientId: clients[o.client],
					Input:    part{o, path},
					Call:     o.called.seq,
					Output:   nil,
					Return:   end,
				})
			}
		}
	}
	model := porcupine.Model{
		Init: func() any { return register{} },
		Step: func(state, input, _ any) (bool, any) {
			p := input.(part)
			return p.step(state.(register))
		},
	}
	for path, ops := range parts {
		writes := func(x porcupine.Operation) bool { return x.Input.(part).op.txn != nil }
		if !slices.ContainsFunc(ops, writes) {
			continue
		}
		switch porcupine.CheckOperationsTimeout(model, ops, h.options.SearchTime) {
		case porcupine.Illegal:
			return h.violation("linearizability", h.end, about(ops),
				"the %d operations on %s are not linearizable", len(ops), path)
		case porcupine.Unknown:
			return h.violation("linearizability", h.end, nil,
				"the linearizability check of %d operations on %s timed out after %v: reduce the load per znode",
				len(ops), path, h.options.SearchTime)
		}
	}
	return nil
}

func about(ops []porcupine.Operation) (os []*Op) {
	for _, x := range ops[max(0, len(ops)-40):] {
		os = append(os, x.Input.(part).op)
	}
	return os
}

// pathOf returns the path of the operation at index i. For a successful sequential create, it
// includes the sequence number.
func (o *Op) pathOf(i int) string {
	if op := &o.txn.Ops[i]; o.outcome != OK || op.Kind != tiers.OpCreate {
		return op.Path
	}
	return o.results[i].Path
}

// linearPaths returns the paths whose state in the linearizability model the call reads or changes.
func (o *Op) linearPaths() (paths []string) {
	if o.query != nil {
		if o.query.Want == tiers.WantStat || o.query.Want == tiers.WantData {
			return []string{o.query.Path}
		}
		return nil
	}
	if o.outcome == Failed && len(o.txn.Ops) > 1 {
		return nil
	}
	seen := make(map[string]bool)
	for i := range o.txn.Ops {
		op := &o.txn.Ops[i]
		switch {
		case op.Kind != tiers.OpCreate && op.Kind != tiers.OpDelete && op.Kind != tiers.OpSetData:
		case op.Kind == tiers.OpCreate && op.Mode.IsSequential() && o.outcome != OK:
		case !seen[o.pathOf(i)]:
			seen[o.pathOf(i)] = true
			paths = append(paths, o.pathOf(i))
		}
	}
	return paths
}

// step reports whether the call's result is valid in state s, and returns the state after the call.
func (p part) step(s register) (bool, register) {
	if p.op.query != nil {
		return p.read(s), s
	}
	next := s
	for i := range p.op.txn.Ops {
		op := &p.op.txn.Ops[i]
		if p.op.pathOf(i) != p.path {
			continue
		}
		var ok bool
		switch op.Kind {
		case tiers.OpCreate:
			if ok = !next.exists; ok {
				next = register{exists: true, data: string(op.Data)}
			}
		case tiers.OpSetData:
			if ok = next.exists && versionMatches(op.Version, next.version); ok {
				next.version, next.data = next.version+1, string(op.Data)
				ok = p.op.outcome != OK || p.op.results[i].Stat.Version == next.version
			}
		case tiers.OpDelete:
			if ok = next.exists && versionMatches(op.Version, next.version); ok {
				next = register{}
			}
		default:
			continue
		}
		switch {
		case p.op.outcome == Failed:
			return p.refused(op, s), s
		case p.op.outcome != OK && !ok:
			return true, s // its outcome is unknown, so assume that it had no effect
		case !ok:
			return false, s
		}
	}
	return true, next
}

func (p part) read(s register) bool {
	if errors.Is(p.op.err, tiers.ErrNoNode) {
		return !s.exists
	}
	return p.op.outcome != OK ||
		s.exists && s.version == p.op.view.Stat.Version &&
			(p.op.query.Want != tiers.WantData || s.data == string(p.op.view.Data))
}

// refused reports whether the error that the operation returned is consistent with the znode being
// in state s.
func (p part) refused(op *tiers.Op, s register) bool {
	switch {
	case errors.Is(p.op.err, tiers.ErrNodeExists):
		return s.exists
	case errors.Is(p.op.err, tiers.ErrNoNode):
		return !s.exists
	case errors.Is(p.op.err, tiers.ErrNotEmpty):
		return s.exists
	case errors.Is(p.op.err, tiers.ErrBadVersion):
		return s.exists && !versionMatches(op.Version, s.version)
	}
	return true
}
