package rollout

import (
	"context"
	"errors"
	"slices"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

const stageAgain = "stage the release again under a new name"

// repair removes malformed entries from the list of active rollouts, and rolls back unfinished
// rollouts that are missing from it. It makes at most one repair per call.
func (s *Steerer) repair(ctx context.Context, p plan) error {
	if s.checked != nil && *s.checked == p.zxid {
		return nil
	}
	if p.malformed != nil {
		return errors.Join(p.malformed, s.writePlan(ctx, &p))
	}
	tier := s.root.Tier()
	records, err := readRecords(ctx, tier, false)
	if err != nil {
		return err
	}
	for i := range records {
		r := &records[i]
		if r.State.Ended() || p.Get(r.Name) != nil {
			continue
		}
		if err := steps.MakeAll(ctx, tier, stage.PlanPath); err != nil {
			return err
		}
		// Roll back the rollout, because the list of active rollouts lacks it. If it is missing
		// only because it began after that list was read, the commit's compare-and-set fails
		// harmlessly.
		entry := stage.Release{Name: r.Name, Private: true}
		r.markRolledBack(&entry, "rolled back because the release's entry in the rollout plan was missing or malformed: "+stageAgain)
		p.Releases = append(p.Releases, entry)
		return commit(ctx, tier, r, &p)
	}
	s.checked = &p.zxid
	return nil
}

// remove cleans up a rollout that has finished or has no valid Record. It deletes the hosts'
// reports, the canaries' values and the entry in the list of active rollouts.
func (s *Steerer) remove(ctx context.Context, name string, p *plan) error {
	if entry := p.Get(name); entry.State == stage.Staged {
		// First mark the rollout as rolled back, so that the canaries stop using its values before
		// a later step deletes them. This write also fails if the list of active rollouts has
		// changed since it was read.
		entry.State, entry.Has = stage.Back, stage.Audience{}
		return s.writePlan(ctx, p)
	}
	for _, parent := range []string{stage.ReportsPath, stage.ValuesPath} {
		err := data.Delete(ctx, s.root, parent+"/"+name, data.Recursive())
		if err != nil && !errors.Is(err, tiers.ErrNoNode) {
			return err
		}
	}
	p.Releases = slices.DeleteFunc(slices.Clone(p.Releases),
		func(x stage.Release) bool { return x.Name == name })
	return s.writePlan(ctx, p)
}

func (s *Steerer) writePlan(ctx context.Context, p *plan) error {
	op, err := p.set()
	if err == nil {
		err = steps.Apply(ctx, s.root.Tier(), op)
	}
	return err
}
