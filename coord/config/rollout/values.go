package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// ValuesOf returns, for each path that a rollout changes, the current value and the new value that
// canaries use. A value that is stored in chunks is returned as the manifest that refers to them.
// The caller needs read permission on the paths. It returns [ErrState] if the rollout has ended,
// which discards the canaries' values.
func ValuesOf(ctx context.Context, t Tree, r *Record) ([]release.Values, error) {
	if r.State.Ended() {
		return nil, fmt.Errorf("read the values of staged release %s: %w", r.Name, ErrState)
	}
	get := func(path string) ([]byte, bool, error) {
		v, err := t.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
		return v.Data, err == nil, err
	}
	all := make([]release.Values, len(r.Changes))
	err := steps.Each(len(all), func(i int) (err error) {
		c, v := &r.Changes[i], &all[i]
		if v.Was, v.Existed, err = get(c.Path); errors.Is(err, tiers.ErrNoNode) {
			err = nil
		}
		if err == nil && !c.Deleted {
			v.Is, v.Exists, err = get(stage.ValuePath(r.Name, c.Path))
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the values of staged release %s: %w", r.Name, err)
	}
	return all, nil
}
