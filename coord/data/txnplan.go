package data

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// maxPlans limits the attempts to commit a transaction while other clients keep creating and
// deleting its znodes.
const maxPlans = 10

// apply commits the validated steps of t.
//
// Tiers have no operation that creates or updates a znode, so a plan has to predict which znodes
// exist. The first plan needs no reads: it assumes that the znodes to update and all parents exist.
// A wrong prediction fails the transaction without changing anything, and the next plan is based on
// reads.
func (t *Txn) apply(
	ctx context.Context, tier tiers.Tier, id tiers.SessionID,
) ([]tiers.Stat, error) {
	lookup := func(string) (bool, error) { return true, nil }
	backoff := conflictBackoff()
	for attempt := 1; ; attempt++ {
		p, err := newPlan(t.steps, lookup)
		if err != nil {
			return nil, commitError(err)
		}
		r, err := tiers.Do(ctx, tier, tiers.Txn{Session: id, Ops: p.ops})
		if err == nil {
			stats := make([]tiers.Stat, len(t.steps))
			for i, result := range r.Results {
				stats[p.origins[i]] = result.Stat // a step's own operation follows its parents'
			}
			return stats, nil
		}
		failed := p.failedOp(r, err)
		if failed < 0 {
			return nil, commitError(err)
		}
		s := &t.steps[p.origins[failed]]
		if !s.mispredicted(&p.ops[failed], err) || attempt == maxPlans ||
			attempt > 1 && backoff.Wait(ctx) != nil {
			return nil, t.stepError(p.origins[failed], s.explain(err))
		}
		lookup = func(path string) (bool, error) { return existsAt(ctx, tier, path, r.Zxid) }
	}
}

// existsAt reports whether the znode at path exists, using a read that reflects at least the given
// zxid.
func existsAt(ctx context.Context, tier tiers.Tier, path string, zxid tiers.Zxid) (bool, error) {
	_, err := tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, AtLeast: zxid,
		Prefix: true})
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return false, nil
	case errors.Is(err, tiers.ErrNoAuth): // only an existing znode can deny a read
		return true, nil
	}
	return err == nil, err
}

// upserts reports whether s creates or updates its znode, depending on whether the znode exists.
func (s *step) upserts() bool {
	return s.kind == stepPut && !s.missing && s.version == tiers.AnyVersion
}

// mispredicted reports whether op, which was planned for s, failed only because the plan was wrong
// about the existence of a znode.
func (s *step) mispredicted(op *tiers.Op, err error) bool {
	if errors.Is(err, tiers.ErrNoNode) {
		return s.upserts() || op.Kind == tiers.OpCreate
	}
	return errors.Is(err, tiers.ErrNodeExists) && (s.upserts() || op.Path != s.path)
}

// explain translates the tier's error for s into the error that Commit documents.
func (s *step) explain(err error) error {
	switch {
	case s.kind == stepGuard && errors.Is(err, tiers.ErrNoNode):
		return ErrNotHeld
	case errors.Is(err, tiers.ErrTooLarge):
		if size := (*tiers.TooLargeError)(nil); errors.As(err, &size) {
			err = size // an agent attributes the error to the first operation
		}
		return fmt.Errorf("%w: split the transaction, or write large values with data.Put", err)
	}
	return err
}

// plan is the translation of a Txn into tier operations.
type plan struct {
	ops     []tiers.Op
	origins []int // for each of ops, the index of its step

	lookup func(path string) (bool, error) // predicts whether a znode exists before ops
	known  map[string]bool                 // whether a znode exists after ops
}

func newPlan(list []step, lookup func(path string) (bool, error)) (*plan, error) {
	p := &plan{lookup: lookup, known: map[string]bool{"/": true}}
	for i := range list {
		if err := p.addStep(&list[i]); err != nil {
			return nil, err
		}
		for len(p.origins) < len(p.ops) {
			p.origins = append(p.origins, i)
		}
	}
	return p, nil
}

func (p *plan) addStep(s *step) error {
	op := tiers.Op{Path: s.path, Data: s.value, Version: s.version}
	switch s.kind {
	case stepEphemeral:
		return p.addCreate(s.path, s.value, tiers.Ephemeral)
	case stepPut:
		exists := !s.missing
		if s.upserts() {
			var err error
			if exists, err = p.exists(s.path); err != nil {
				return err
			}
		}
		if !exists {
			return p.addCreate(s.path, s.value, tiers.Persistent)
		}
		op.Kind = tiers.OpSetData
	case stepDelete:
		op.Kind, p.known[s.path] = tiers.OpDelete, false
	case stepCheck, stepGuard:
		op.Kind = tiers.OpCheck
	}
	p.ops = append(p.ops, op)
	return nil
}

// addCreate appends the operations that create the missing ancestors of path, and then path itself.
func (p *plan) addCreate(path string, value []byte, mode tiers.CreateMode) error {
	ops := []tiers.Op{
		{Kind: tiers.OpCreate, Path: path, Data: value, Mode: mode, ACL: tiers.OpenACL},
	}
	// Stop looking up ancestors after tiers.MaxDepth levels, because the tier rejects a deeper path
	// anyway.
	for dir := path; dir != "/" && len(ops) <= tiers.MaxDepth; {
		dir = steps.Parent(dir)
		if exists, err := p.exists(dir); err != nil {
			return err
		} else if exists {
			break
		}
		ops = append(ops, tiers.Op{Kind: tiers.OpCreate, Path: dir, ACL: tiers.OpenACL})
	}
	for _, op := range slices.Backward(ops) {
		p.ops, p.known[op.Path] = append(p.ops, op), true
	}
	return nil
}

// exists predicts whether the znode at path exists after the operations planned so far.
func (p *plan) exists(path string) (bool, error) {
	if exists, ok := p.known[path]; ok {
		return exists, nil
	}
	exists, err := p.lookup(path)
	p.known[path] = exists
	return exists, err
}

// failedOp returns the index of the operation that caused err, or -1 if no single operation did. A
// transaction that is too large is attributed to its largest value.
func (p *plan) failedOp(r tiers.Receipt, err error) int {
	// These errors concern the whole transaction, although some tiers report them as the result of
	// its first operation.
	for _, general := range []error{
		tiers.ErrUnknownOutcome, tiers.ErrUnavailable, tiers.ErrClosed, tiers.ErrSessionExpired,
		tiers.ErrSessionMoved,
	} {
		if errors.Is(err, general) {
			return -1
		}
	}
	if errors.Is(err, tiers.ErrTooLarge) {
		largest := 0
		for i := range p.ops {
			if len(p.ops[i].Data) > len(p.ops[largest].Data) {
				largest = i
			}
		}
		return largest
	}
	if len(r.Results) == len(p.ops) {
		return slices.IndexFunc(r.Results, func(result tiers.Result) bool {
			return result.Err != nil && !errors.Is(result.Err, tiers.ErrRolledBack)
		})
	}
	return -1
}
