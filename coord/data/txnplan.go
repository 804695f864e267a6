package data

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// maxPlans limits the attempts to commit a transaction while other clients keep creating and
// deleting its znodes.
const maxPlans = 10

var errUnstable = fmt.Errorf(
	"%w: other clients keep creating and deleting the transaction's znodes: retry",
	tiers.ErrUnavailable)

// apply commits the validated steps of t.
//
// The first plan reads only the znodes that get a TTL. It assumes that the other znodes to update
// or delete and all parents exist, and lets the tier create those that it needs. A tier may ignore
// that; see tiers.AutoCreate. A wrong prediction fails the transaction without changing anything,
// and the next plan is based on one batch of reads.
func (t *Txn) apply(ctx context.Context, tier tiers.Tier, id tiers.SessionID) ([]Znode, error) {
	lookup := existence(func(string) (bool, error) { return true, nil })
	attempts := retry.Attempts{Backoff: retry.ConflictBackoff()}
	for attempt := 1; ; attempt++ {
		targets, err := readTTLTargets(ctx, tier, t.steps)
		if err != nil {
			return nil, commitError(attempts.Explain(ctx, err))
		}
		p, err := t.newPlan(lookup, targets)
		if err != nil {
			return nil, err
		}
		r, err := steps.Do(ctx, tier, tiers.Txn{Session: id, Ops: p.ops})
		if err == nil {
			return p.znodes(r.Results, len(t.steps)), nil
		}
		failed := p.failedOp(r, err)
		if failed < 0 {
			return nil, commitError(attempts.Explain(ctx, err))
		}
		s := &t.steps[p.origins[failed]]
		if !s.mispredicted(&p.ops[failed], err) {
			return nil, t.stepError(p.origins[failed], s.explain(err))
		}
		if attempt == maxPlans {
			if s.missingOK {
				err = errUnstable // the caller has allowed both ErrNoNode and ErrNodeExists
			}
			return nil, t.stepError(p.origins[failed], err)
		}
		if attempt > 1 {
			if err := attempts.Wait(ctx, retry.ErrConflict); err != nil {
				return nil, commitError(err)
			}
		}
		if lookup, err = lookUp(ctx, tier, t.steps); err != nil {
			return nil, commitError(attempts.Explain(ctx, err))
		}
	}
}

// upserts reports whether s creates or updates its znode, depending on whether the znode exists.
func (s *step) upserts() bool { return s.kind == stepPut && s.isNone() }

// renews reports whether s gives a TTL to a znode that may already exist.
func (s *step) renews() bool { return s.expires && !s.creates() }

// dependsOnExistence reports whether the plan for s differs if its znode is missing.
func (s *step) dependsOnExistence() bool { return s.upserts() || s.missingOK }

// creates reports whether s always creates its znode.
func (s *step) creates() bool {
	return s.kind == stepCreate || s.kind == stepEphemeral ||
		s.kind == stepPut && s.missing
}

// mispredicted reports whether op, which was planned for s, failed only because the plan was wrong
// about the existence of a znode.
func (s *step) mispredicted(op *tiers.Op, err error) bool {
	if errors.Is(err, tiers.ErrNoNode) {
		return s.dependsOnExistence() || op.Kind == tiers.OpCreate
	}
	if errors.Is(err, tiers.ErrBadVersion) {
		return s.upserts() // its only check is ttlTarget.guard
	}
	return errors.Is(err, tiers.ErrNodeExists) && (s.dependsOnExistence() || op.Path != s.path)
}

// explain translates the tier's error for s into the error that Commit documents.
func (s *step) explain(err error) error {
	switch {
	case s.kind == stepGuard && errors.Is(err, tiers.ErrNoNode):
		return ErrNotHeld
	case s.kind == stepGet && errors.Is(err, tiers.ErrTooLarge):
		return fmt.Errorf("%w: split the transaction", err)
	case errors.Is(err, tiers.ErrTooLarge):
		if size, ok := errors.AsType[*tiers.TooLargeError](err); ok {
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

	lookup  existence
	known   map[string]bool      // whether a znode exists after ops
	targets map[string]ttlTarget // the znodes that get a TTL, as ops have last created them
}

func (t *Txn) newPlan(lookup existence, targets map[string]ttlTarget) (*plan, error) {
	p := &plan{lookup: lookup, known: map[string]bool{"/": true}, targets: targets}
	for path, z := range targets {
		p.known[path] = z.exists
	}
	for i := range t.steps {
		s := &t.steps[i]
		if s.renews() && p.known[s.path] {
			if err := targets[s.path].refusal; err != nil {
				return nil, t.stepError(i, err)
			}
		}
		if err := p.addStep(s); err != nil {
			return nil, commitError(err)
		}
		for len(p.origins) < len(p.ops) {
			p.origins = append(p.origins, i)
		}
	}
	return p, nil
}

func (p *plan) addStep(s *step) error {
	missing := s.creates()
	if s.dependsOnExistence() {
		exists, err := p.exists(s.path)
		if err != nil {
			return err
		}
		missing = !exists
	}
	if missing && s.missingOK {
		p.ops = append(p.ops, tiers.Op{Kind: tiers.OpCheckMissing, Path: s.path})
		return nil
	}
	if missing {
		return p.addCreate(s.op(s.path, s.value))
	}
	if s.renews() {
		p.ops = append(p.ops, p.targets[s.path].guard...)
	}
	op := tiers.Op{Path: s.path, Data: s.value, Version: s.version}
	switch {
	case s.upserts():
		op = steps.Upsert(s.op(s.path, s.value))
	case s.kind == stepPut:
		op = s.update(s.path, s.value)
	case s.kind == stepGet:
		op.Kind = tiers.OpGet
	case s.kind == stepDelete:
		op.Kind, p.known[s.path] = tiers.OpDelete, false
	case s.missing:
		op.Kind, p.known[s.path] = tiers.OpCheckMissing, false
	default:
		op.Kind = tiers.OpCheck
	}
	p.ops = append(append(p.ops, s.checks...), op)
	return nil
}

// addCreate appends the operations that create the missing ancestors of a znode, and then create.
func (p *plan) addCreate(create tiers.Op) error {
	ops := []tiers.Op{create}
	// Stop looking up ancestors after tiers.MaxDepth levels, because the tier rejects a deeper path
	// anyway.
	for dir := create.Path; dir != "/" && len(ops) <= tiers.MaxDepth; {
		dir = steps.Parent(dir)
		if exists, err := p.exists(dir); err != nil {
			return err
		} else if exists {
			break
		}
		ops = append(ops, steps.Create(dir, nil, tiers.Persistent))
	}
	for _, op := range slices.Backward(ops) {
		p.ops = append(p.ops, op)
		if !op.Mode.IsSequential() {
			p.known[op.Path] = true
		}
		if _, renewed := p.targets[op.Path]; renewed && op.Mode == tiers.PersistentTTL {
			p.targets[op.Path] = ttlTarget{}
		} else if renewed && !op.Mode.IsSequential() {
			p.targets[op.Path] = ttlTarget{refusal: errNoTTL}
		}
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
	if retry.Recoverable(err) || errors.Is(err, tiers.ErrClosed) {
		return -1
	}
	failed := -1
	if len(r.Results) == len(p.ops) {
		failed = slices.IndexFunc(r.Results, func(result tiers.Result) bool {
			return result.Err != nil && !errors.Is(result.Err, tiers.ErrRolledBack)
		})
	}
	// An oversized request is reported at its first operation, even if that is a get.
	if errors.Is(err, tiers.ErrTooLarge) && (failed <= 0 || p.ops[failed].Kind != tiers.OpGet) {
		largest := 0
		for i := range p.ops {
			if len(p.ops[i].Data) > len(p.ops[largest].Data) {
				largest = i
			}
		}
		return largest
	}
	return failed
}

// znodes converts the results of p.ops to those of the n steps.
func (p *plan) znodes(results []tiers.Result, n int) []Znode {
	znodes := make([]Znode, n)
	for i, r := range results {
		z := Znode{Path: r.Path, Stat: r.Stat}
		if p.ops[i].Kind == tiers.OpSetData {
			z.Path = p.ops[i].Path
		}
		if r.Data != nil {
			z.Value = *r.Data
		}
		znodes[p.origins[i]] = z // a step's own operation is its last
	}
	return znodes
}
