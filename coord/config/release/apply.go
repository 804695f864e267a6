package release

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// resendTimeout is how long Apply keeps resending a transaction whose response was lost.
const resendTimeout = 30 * time.Second

// Apply commits all changes of the release in one transaction, together with a [Record] that
// describes them. If the response is lost, Apply retries for up to 30 seconds; the release is never
// applied twice.
//
// After strata.ErrUnknownOutcome, call [Get] to find out whether the release was applied. The
// following errors mean that nothing was changed: [ErrNothing], [ErrNameTaken], strata.ErrTooLarge,
// a [*ChangedError] if a value has changed since Prepare, and a *tiers.ValueError if a validation
// rule rejects a value.
func (p *Plan) Apply(ctx context.Context) (Record, error) {
	if p.Changes() == 0 {
		return Record{}, fmt.Errorf("release %s: %w", p.Name, ErrNothing)
	}
	r, err := p.apply(ctx)
	if errors.Is(err, tiers.ErrTooLarge) {
		if err = p.Pack(ctx, err); err == nil {
			r, err = p.apply(ctx)
		}
	}
	return r, err
}

func (p *Plan) apply(ctx context.Context) (Record, error) {
	record := p.record()
	txn, err := p.txn(ctx, &record)
	if err != nil {
		return Record{}, fmt.Errorf("release %s: %w", p.Name, err)
	}
	var checks []tiers.Op
	// Only the release that completes a rollout, and so updates its record, may share its name.
	rollout := rolloutPath(p.Name)
	if !slices.ContainsFunc(p.Also, func(op tiers.Op) bool { return op.Path == rollout }) {
		checks = append(checks, tiers.Op{Kind: tiers.OpCheckMissing, Path: rollout})
	}
	for i := range p.Steps {
		if s := &p.Steps[i]; s.Exists {
			checks = append(checks, s.Unchanged())
		}
	}
	var attempts retry.Attempts
	var lost error // non-nil once a response has been lost
	for begun := time.Now(); ; {
		receipt, err := steps.SwapAfterFirst(ctx, p.tier, txn, checks)
		switch {
		case err == nil:
			record.Time = timeOf(&receipt.Results[0].Stat)
			p.prune(ctx)
			return record, nil
		case errors.Is(err, tiers.ErrNodeExists) && pathOf(err) == recordPath(p.Name):
			record, err = p.applied(ctx, &record)
			if errors.Is(err, ErrNameTaken) {
				return record, err
			}
			return record, steps.KeepUnknown(lost, attempts.Explain(ctx, err))
		case errors.Is(err, tiers.ErrNodeExists) && pathOf(err) == rollout:
			return Record{}, fmt.Errorf("release %s: a rollout has used the name: %w", p.Name, ErrNameTaken)
		case errors.Is(err, tiers.ErrNodeExists) && len(p.Also) == 0:
			// Another client may have created a missing parent, which is no conflict. Each retry
			// has fewer operations, so the retries end. A plan with additional operations is not
			// retried, because those may set the ACL of a parent that it expected to create.
			shorter, readErr := p.txn(ctx, &record)
			if readErr != nil || len(shorter.Ops) >= len(txn.Ops) {
				return Record{}, p.failure(ctx, cmp.Or(readErr, err))
			}
			txn = shorter
			continue
		case errors.Is(err, tiers.ErrUnknownOutcome):
			lost = err
		case lost == nil || steps.IsConflict(err): // an applied release would have failed at its record
			return Record{}, p.failure(ctx, err)
		}
		// Resending cannot apply the release twice, because the transaction fails if the znode that
		// records the release already exists.
		if time.Since(begun) > resendTimeout {
			err = lost
		} else {
			err = steps.KeepUnknown(lost, attempts.Retry(ctx, retry.Transient, err))
		}
		if err != nil {
			return Record{}, fmt.Errorf("release %s: %w: check whether the release log lists it",
				p.Name, err)
		}
	}
}

// applied handles the case that a release with this name is already recorded. It returns that
// Record if an earlier attempt of this Apply call created it, and ErrNameTaken otherwise.
func (p *Plan) applied(ctx context.Context, mine *Record) (Record, error) {
	there, err := read(ctx, p.tier, p.Name)
	switch {
	case err != nil && !errors.Is(err, errMalformed):
		return Record{}, err
	case there.ID != mine.ID:
		return Record{}, fmt.Errorf("release %s: %w", p.Name, ErrNameTaken)
	}
	return there, nil
}

func (p *Plan) record() Record {
	return Record{ID: rand.Text(), Name: p.Name, Message: p.Message, Undid: p.undid,
		Changes: p.Changed()}
}

// Changed returns a summary of each path that the plan changes.
func (p *Plan) Changed() []Changed {
	all := []Changed{}
	for i := range p.Steps {
		if s := &p.Steps[i]; !s.Same() {
			all = append(all, Changed{
				Path: s.Path, Before: s.Before.Number, After: s.After(), Deleted: s.Delete,
				Created: !s.Exists, Forgets: s.Forgets,
			})
		}
	}
	return all
}

// txn builds the release's transaction. Its first operation creates the znode that records the
// release, so that a duplicate transaction fails with tiers.ErrNodeExists.
func (p *Plan) txn(ctx context.Context, r *Record) (txn tiers.Txn, err error) {
	text, err := json.Marshal(r)
	if err == nil {
		err = steps.MakeAll(ctx, p.asCaller(), recordsPath)
	}
	if err != nil {
		return txn, err
	}

	txn.Caller, txn.Note = p.As, revert.NotePrefix+p.Name
	if p.undid != "" {
		txn.Note += ": " + revert.Message(p.undid, p.Message)
	} else if p.Message != "" {
		txn.Note += ": " + p.Message
	}
	if len(txn.Note) > tiers.MaxNote {
		txn.Note = strings.ToValidUTF8(txn.Note[:tiers.MaxNote], "")
	}

	txn.Ops = []tiers.Op{{Kind: tiers.OpCreate, Path: recordPath(p.Name), Data: text,
		Mode: tiers.Persistent, ACL: tiers.OpenACL}}

	// Sorting by path puts each znode before its descendants.
	sorted := slices.Clone(p.Steps)
	slices.SortFunc(sorted, func(a, b Step) int { return cmp.Compare(a.Path, b.Path) })
	made := make(map[string]bool)
	for i := range sorted {
		s := &sorted[i]
		op := tiers.Op{Path: s.Path, Version: s.version}
		switch {
		case s.Same() && !s.Exists, s.Delete:
			continue
		case s.Same():
			op.Kind = tiers.OpCheck
		case s.Exists:
			op.Kind, op.Data = tiers.OpSetData, s.Value
		default:
			parents, err := p.parents(ctx, s.Path, made)
			if err != nil {
				return txn, err
			}
			txn.Ops = append(txn.Ops, parents...)
			acl := s.ACL
			if acl == nil {
				acl = revert.CreatorACL(p.As)
			}
			op = steps.CreateWithACL(s.Path, s.Value, acl)
		}
		made[s.Path] = true
		if op.Kind != tiers.OpCheck {
			txn.Ops = append(txn.Ops, large.Needs(s.Path, s.Value)...)
		}
		txn.Ops = append(txn.Ops, op)
	}

	for i := range slices.Backward(sorted) { // delete children before their parents
		if s := &sorted[i]; s.Delete && s.Exists {
			txn.Ops = append(txn.Ops,
				tiers.Op{Kind: tiers.OpDelete, Path: s.Path, Version: s.version})
		}
	}
	txn.Ops = append(txn.Ops, p.Also...)
	return txn, nil
}

// parents returns the operations that create the missing ancestors of path. The set named made
// holds the ancestors that the transaction already creates, and is updated.
func (p *Plan) parents(
	ctx context.Context, path string, made map[string]bool,
) (ops []tiers.Op, err error) {
	missing, err := revert.MissingParents(ctx, p.asCaller(), path, made)
	if err != nil {
		return nil, err
	}
	for _, parent := range missing {
		var acl []tiers.ACL
		if p.undid != "" {
			if acl, err = revert.ParentACL(ctx, p.asCaller(), p.As, parent); err != nil {
				return nil, err
			}
		}
		ops = append(ops, steps.CreateWithACL(parent, nil, acl))
	}
	return ops, nil
}

func pathOf(err error) string {
	if op, ok := errors.AsType[*tiers.OpError](err); ok {
		return op.Path
	}
	return ""
}

// failure converts the error of a rejected transaction to a *ChangedError if concurrent writes
// caused it.
func (p *Plan) failure(ctx context.Context, err error) error {
	if steps.IsConflict(err) {
		changed, now := &ChangedError{Name: p.Name}, make([]tiers.Revision, len(p.Steps))
		_ = steps.Each(len(now), func(i int) error {
			now[i] = p.Steps[i].Before
			if s, err := readCurrent(ctx, p.asCaller(), p.Steps[i].Path); err == nil {
				now[i] = s.Before
			}
			return nil
		})
		for i := range p.Steps {
			if s := &p.Steps[i]; now[i].Number != s.Before.Number || now[i].Zxid != s.Before.Zxid {
				changed.Changes = append(changed.Changes,
					Difference{s.Path, s.Before.Number, now[i]})
			}
		}
		if len(changed.Changes) > 0 {
			return changed
		}
	}
	return fmt.Errorf("release %s was not applied: %w", p.Name, err)
}
