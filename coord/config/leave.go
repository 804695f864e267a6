package config

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/strata-coord/strata/internal/recipe/steps"
)

// Leave closes the value like [Value.Close], and declares to any rollout in progress that this exit
// is planned. The rollout then continues without this value, instead of rolling back when its
// heartbeats stop. A failure that the value has already detected still rolls the release back.
//
// Call Leave only when the application knows that it is healthy, as in a deployment or a
// scale-down. Do not defer it, and do not call it for every SIGTERM: both also follow the panics
// and failed probes that a bad value causes.
//
// Leave retries until ctx is done. If it fails, the exit may count as a crash. Without a rollout,
// it sends no request. The values of a [Group] share their heartbeats, so use [Group.Leave].
func (v *Value[T]) Leave(ctx context.Context) error {
	v.Close()
	return v.staging.closed.reportExit(ctx)
}

// Leave calls [Value.Leave] for all open values of the group.
func (g *Group) Leave(ctx context.Context) error {
	g.mu.Lock()
	values := slices.Collect(maps.Keys(g.values))
	g.mu.Unlock()
	errs := make([]error, len(values))
	_ = steps.Each(len(values), func(i int) error { // an error must not leave other values open
		errs[i] = values[i].Leave(ctx)
		return nil
	})
	return errors.Join(errs...)
}

// Leave closes the Reader like [Reader.Close], and declares that this exit is planned; see
// [Value.Leave].
func (r *Reader) Leave(ctx context.Context) error {
	r.Close()
	var errs []error
	for _, u := range r.uses {
		// A release that is withheld may have caused a failure that Report has yet to attribute.
		if state := u.state(); state != canaryEnded && state != canaryWithheld {
			errs = append(errs, u.reportExit(ctx))
		}
	}
	return errors.Join(errs...)
}
