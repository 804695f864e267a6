package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// findConflict returns the reason why an unfinished release can no longer be applied, or "" if it
// can. The controller calls it about once a second, so it reads values only after their metadata
// has changed.
func (s *Steerer) findConflict(ctx context.Context, t *stepState) (string, error) {
	r := &t.record
	same := func(a Change, b stage.Change) bool { return a.Path == b.Path && a.Deleted == b.Deleted }
	if t.entry.State != stage.Staged || !slices.EqualFunc(r.Changes, t.entry.Changes, same) {
		return "the rollout plan does not match the release's stored record: " + stageAgain, nil
	}
	paths := []string{stage.ValuesPath + "/" + r.Name}
	for _, c := range r.Changes {
		paths = append(paths, c.Path, stage.ValuePath(r.Name, c.Path))
	}
	stats := make([]tiers.Stat, len(paths)) // zero for missing znodes
	err := steps.Each(len(paths), func(i int) error {
		v, err := s.root.Tier().Read(ctx,
			tiers.Query{Path: paths[i], Want: tiers.WantStat, Prefix: true})
		if errors.Is(err, tiers.ErrNoNode) {
			return nil
		}
		stats[i] = v.Stat
		return err
	})
	if err != nil || slices.Equal(stats, t.validated) {
		return "", err
	}
	begun := stats[0].Czxid
	if begun == 0 {
		return "the staged values were deleted or discarded by a restore: " + stageAgain, nil
	}
	if _, err := s.prepare(ctx, r); isPermanent(err) {
		return s.describe(ctx, t, err), nil
	} else if err != nil {
		return "", err
	}
	for i, c := range r.Changes {
		// Compare creation zxids to detect a znode that was deleted and re-created. If its route
		// keeps no version history, it can have the same version number as before.
		if stats[1+2*i].Czxid > begun {
			return c.Path + " was re-created after the release began", nil
		}
	}
	t.validated = stats
	return "", nil
}

// isPermanent reports whether err means that a release can never be applied.
func isPermanent(err error) bool {
	_, changed := errors.AsType[*release.ChangedError](err)
	return changed || slices.ContainsFunc([]error{
		release.ErrNameTaken, release.ErrNothing, tiers.ErrBadValue, tiers.ErrNoAuth,
		tiers.ErrNoNode, tiers.ErrNotEmpty, tiers.ErrTooLarge, tiers.ErrContract, tiers.ErrHasTTL,
	}, func(target error) bool { return errors.Is(err, target) })
}

// checkDeletions returns tiers.ErrNotEmpty if the release deletes a znode that would still have
// children.
func checkDeletions(ctx context.Context, t tiers.Tier, p *release.Plan) error {
	removed := make(map[string]int32) // the number of deleted children, by parent
	needed := make(map[string]bool)   // the ancestors of the written paths
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Delete && s.Exists {
			removed[steps.Parent(s.Path)]++
		}
		for up := steps.Parent(s.Path); !s.Delete && up != "/"; up = steps.Parent(up) {
			needed[up] = true
		}
	}
	return steps.Each(len(p.Steps), func(i int) error {
		s := &p.Steps[i]
		if !s.Delete || !s.Exists {
			return nil
		}
		v, err := t.Read(ctx,
			tiers.Query{Path: s.Path, Want: tiers.WantStat, Caller: p.As, Fresh: true})
		if err == nil && (needed[s.Path] || v.Stat.NumChildren > removed[s.Path]) {
			err = fmt.Errorf("delete %s: %w: delete its children too", s.Path, tiers.ErrNotEmpty)
		}
		return err
	})
}

// prepare builds the ordinary, unstaged release that writes the canaries' values to their real
// paths. It returns tiers.ErrNoAuth if a change was not staged with the required permission.
func (s *Steerer) prepare(ctx context.Context, r *Record) (*release.Plan, error) {
	all := release.Release{Name: r.Name, Message: r.Message,
		Changes: make([]release.Change, len(r.Changes))}
	if r.By != "" {
		all.As = []tiers.Identity{tiers.Tag(r.By)}
	}
	all.As = append(all.As, super...)
	err := steps.Each(len(r.Changes), func(i int) error {
		c := &r.Changes[i]
		all.Changes[i] = release.Change{Path: c.Path, Delete: c.Deleted, Base: &c.Base}
		if c.Deleted {
			return nil
		}
		v, err := s.root.Tier().Read(ctx, tiers.Query{
			Path: stage.ValuePath(r.Name, c.Path), Want: tiers.WantData, Fresh: true})
		all.Changes[i].Value = v.Data
		return err
	})
	if err != nil {
		return nil, err
	}
	p, err := release.Prepare(ctx, s.tree, all)
	if err != nil {
		return nil, err
	}
	if err := s.verifyAuthorized(ctx, r, p); err != nil {
		return nil, err
	}
	if err := setCreationACLs(ctx, s.root.Tier(), p); err != nil {
		return nil, err
	}
	return p, checkDeletions(ctx, s.root.Tier(), p)
}

// release completes a rollout: one transaction writes the new values to their real paths and marks
// the rollout as finished. If that can never succeed, it rolls the release back.
func (s *Steerer) release(ctx context.Context, t *stepState) error {
	record, entry := t.record, *t.entry
	err := s.apply(ctx, t)
	if !isPermanent(err) {
		return err
	}
	t.record, *t.entry = record, entry
	return s.rollBack(ctx, t, s.describe(ctx, t, err))
}

func (s *Steerer) apply(ctx context.Context, t *stepState) error {
	r := &t.record
	p, err := s.prepare(ctx, r)
	if err != nil {
		return err
	}
	r.setState(Released, "released to all hosts")
	r.Before, t.entry.State, t.entry.Has = nil, stage.Done, stage.Audience{}
	updates, err := ops(r, &t.plan)
	if err != nil {
		return err
	}
	deletions, err := r.dropValues(ctx, s.root.Tier())
	if err != nil {
		return err
	}
	p.Also = slices.Concat(p.Also, updates, deletions)
	_, err = p.Apply(ctx)
	return err
}
