package release

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// Undo prepares a release, NAME-undone, that restores the values that the named release replaced.
// Every path must hold the content that the release wrote, whatever its version number, so
// several releases can be rolled back in reverse order.
//
// Existing znodes keep their ACLs. Deleted znodes are recreated with theirs, without the
// permissions that their nearest existing ancestor does not grant. Parents that the release created
// remain. If the rollback deletes a znode, its bindings return to their defaults. They recognize
// the rollback by its name, so do not change the plan's Name.
//
// Errors: ErrNoRelease; a *ChangedError if a value differs; tiers.ErrNoHistory or
// tiers.ErrNoRevision if a version is no longer retained; strata.ErrNoAuth if the caller may not
// restore an ACL, or if the current ACL would disclose a protected version; strata.ErrHasTTL as for
// [Prepare].
func Undo(ctx context.Context, t Tree, name string, as ...tiers.Identity) (*Plan, error) {
	r, err := Get(ctx, t, name)
	if err != nil {
		return nil, err
	}
	p := &Plan{Message: revert.Message(name, ""), As: as,
		tier: t.Tier(), undid: name}
	if p.Name, err = undoName(ctx, t, name); err != nil {
		return nil, err
	}
	tier := tiers.As(t.Tier(), as...)
	var changed []Difference
	p.Steps, changed, err = r.compare(ctx, tier)
	if len(changed) > 0 {
		return nil, &ChangedError{Name: p.Name, Changes: changed}
	}
	if err == nil {
		err = steps.Each(len(p.Steps), func(i int) error {
			return r.invert(ctx, tier, as, &r.Changes[i], &p.Steps[i])
		})
	}
	if err == nil {
		err = p.refuseTTLs(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("roll back release %s: %w", name, err)
	}
	for i := range p.Steps {
		p.Release.Changes = append(p.Release.Changes, p.Steps[i].Change)
	}
	return p, nil
}

// Compare returns the paths of an applied release that no longer hold the content that the release
// wrote.
func Compare(
	ctx context.Context, t Tree, r *Record, as ...tiers.Identity,
) (changed []Difference, err error) {
	if _, changed, err = r.compare(ctx, tiers.As(t.Tier(), as...)); err != nil {
		return nil, fmt.Errorf("release %s: %w", r.Name, err)
	}
	return changed, nil
}

// compare returns the current state of the release's paths, and the paths that have changed.
func (r *Record) compare(
	ctx context.Context, t tiers.Tier,
) (current []Step, changed []Difference, err error) {
	current = make([]Step, len(r.Changes))
	same := make([]bool, len(current))
	err = steps.Each(len(current), func(i int) (err error) {
		if current[i], err = readCurrent(ctx, t, r.Changes[i].Path); err == nil {
			same[i], err = r.Changes[i].inEffect(ctx, t, &current[i])
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	for i, c := range r.Changes {
		if !same[i] {
			changed = append(changed, Difference{c.Path, c.After, current[i].Before})
		}
	}
	return current, changed, nil
}

// inEffect reports whether a path still holds the content that the release's change c wrote.
// Content that can no longer be read counts as different.
func (c *Changed) inEffect(ctx context.Context, t tiers.Tier, current *Step) (bool, error) {
	switch {
	case c.Deleted || !current.Exists:
		return c.Deleted && !current.Exists, nil
	case current.Before.Number == c.After:
		return true, nil
	case current.Forgets:
		return false, nil
	}
	written, err := revert.ReadVersion(ctx, t, c.Path, c.After)
	if errors.Is(err, tiers.ErrNoRevision) || errors.Is(err, tiers.ErrNoAuth) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return sameContent(ctx, t, c.Path, written.Data, current.Was)
}

// invert fills in step s so that it undoes the change c. On entry, s holds the current state of the
// path.
func (r *Record) invert(
	ctx context.Context, t tiers.Tier, as []tiers.Identity, c *Changed, s *Step,
) error {
	if c.Forgets && !c.Created {
		return fmt.Errorf("%s: %w", c.Path, tiers.ErrNoHistory)
	}
	if err := r.verify(ctx, t, c, s); err != nil {
		return err
	}
	base := s.Before.Number
	s.Change = Change{Path: c.Path, Delete: c.Created, Base: &base}
	if s.Delete {
		return nil
	}
	previous, err := revert.ReadVersion(ctx, t, c.Path, c.Before)
	if err != nil {
		return err
	}
	if err := large.Check(ctx, t, c.Path, previous.Data); errors.Is(err, large.ErrGone) {
		return fmt.Errorf("version %d of %s: %w", c.Before, c.Path, tiers.ErrNoRevision)
	} else if err != nil {
		return err
	}
	s.Value = previous.Data
	if !s.Exists || previous.History[0].Zxid < previous.Stat.Czxid {
		s.Value = revert.RetireKey(c.Path, s.Value)
	}
	if s.Exists {
		return revert.CheckOverwrite(ctx, t, c.Path, &previous)
	}
	s.ACL, err = revert.RecreateACL(ctx, t, as, c.Path, &previous)
	return err
}

// verify checks that this release really wrote the version that its Record names. The version
// number alone is no proof: numbering restarts when a history expires, a backup may come from
// another cluster, and a record that was stored below feature level 2 may be forged.
func (r *Record) verify(ctx context.Context, t tiers.Tier, c *Changed, current *Step) error {
	written := current.Before
	if written.Number != c.After {
		v, err := revert.ReadVersion(ctx, t, c.Path, c.After)
		if errors.Is(err, tiers.ErrNoNode) {
			return fmt.Errorf("version %d of %s: %w", c.After, c.Path, tiers.ErrNoRevision)
		} else if err != nil {
			return err
		}
		written = v.History[0]
	}
	// Check that the release wrote this version. Restoring a backup can change the zxid of the
	// release's Record, so also accept a version whose history message names the release. A restore
	// preserves those messages and the commit times.
	title, _, _ := strings.Cut(written.Note, ":")
	sameCommit := written.Zxid == r.zxid || title == revert.NotePrefix+r.Name
	if !sameCommit || !written.Time.Equal(r.Time) || c.Before != c.After-1 {
		return fmt.Errorf("%w: version %d of %s was not written by this release: roll back the values individually", tiers.ErrNoRevision, c.After, c.Path)
	}
	return nil
}

// undoName returns an unused name for the rollback of the named release.
func undoName(ctx context.Context, t Tree, name string) (string, error) {
	for i := 1; ; i++ {
		candidate := revert.Name(name, i)
		_, err := Get(ctx, t, candidate)
		if errors.Is(err, ErrNoRelease) {
			_, err = t.Tier().Read(ctx,
				tiers.Query{Path: rolloutPath(candidate), Want: tiers.WantStat, Fresh: true})
			if errors.Is(err, tiers.ErrNoNode) {
				return candidate, nil
			}
		}
		if err != nil && !errors.Is(err, errMalformed) {
			return "", err
		}
	}
}
