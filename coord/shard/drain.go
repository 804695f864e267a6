package shard

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/sharding"
	"github.com/strata-coord/strata/tiers"
)

const (
	explainTimeout = 500 * time.Millisecond // limits the search for the reason of a failed drain
	maxListed      = 10                     // the number of shards that an error lists
)

// Drain sets the weight to 0 and waits until all of the instance's shards have moved. The instance
// keeps each shard loaded until its successor is ready, so the last instance of a group waits until
// ctx is done. Drain then takes up to half a second more to report which shards remain and why. The
// drain continues; call SetWeight to end it.
//
// If the remaining instances have too few zones for the Spec, Drain scales the group down: it drops
// the copies that they cannot hold, and succeeds.
//
// The zones of unhealthy, stalled and absent instances still count, so Drain waits for those
// instances to recover. It also waits for instances that have reached their Config.MaxCopies.
func (i *Instance) Drain(ctx context.Context) error {
	why := "the cluster has not confirmed the new weight"
	err := i.member.SetWeight(ctx, 0)
	confirmed := err == nil
	if confirmed {
		err = i.member.AwaitIdle(ctx)
	}
	if err == nil {
		return nil
	}
	remaining := i.member.Running()
	if ctx.Err() == nil || len(remaining) == 0 {
		return fmt.Errorf("drain %s: %w", i.path, err)
	}
	if confirmed {
		why = i.explainDrain(ctx, remaining)
	}
	list := fmt.Sprint(remaining[:min(len(remaining), maxListed)])
	if more := len(remaining) - maxListed; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Errorf("drain %s: shards %s remain: %s: %w", i.path, list, why, err)
}

// explainDrain returns the reason why the instance still runs the given shards.
func (i *Instance) explainDrain(ctx context.Context, remaining []int) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), explainTimeout)
	defer cancel()
	const unavailable = "the group's status is unavailable"
	state, err := i.readState(ctx)
	if err != nil {
		return unavailable
	}
	s, err := statusOf(state)
	if err != nil {
		return unavailable
	}
	for _, m := range s.Moves {
		if _, found := slices.BinarySearch(remaining, m.Shard); found &&
			(m.From == i.cfg.Name || m.Step == "starting" && m.To != i.cfg.Name) {
			return fmt.Sprintf("the move of shard %d to %q is in the step %q", m.Shard, m.To, m.Step)
		}
	}
	switch silent := state.Unresponsive(); {
	case len(silent) > 0:
		return fmt.Sprintf("the instance %q has not confirmed that its copies are ready, and may have crashed", silent[0])
	case slices.ContainsFunc(s.Shortages, func(x Shortage) bool { return x.From == i.cfg.Name }):
		return "the instances that could take them have reached their MaxCopies, so add an instance or raise the limit"
	case !slices.ContainsFunc(s.Instances, func(in InstanceStatus) bool {
		return in.State == "active"
	}):
		return "no other instance is active, so start one to take them over"
	case slices.ContainsFunc(s.Instances, func(in InstanceStatus) bool {
		return in.Endpoint == endpointOf(i.endpoint) && in.State == "drained"
	}):
		return "they have moved, but their callbacks have not returned"
	}
	return "no move has started, because the other instances are busy or have missed a deadline"
}

// readState reads the state of the instance's group.
func (i *Instance) readState(ctx context.Context) (*sharding.State, error) {
	s, err := i.node.Session(ctx)
	if err != nil {
		return nil, err
	}
	return readState(ctx, s.Tier(), i.path)
}

// SetDrained drains the instance with the given name from outside, or ends that drain. It returns
// once the cluster has stored the request; [Inspect] shows the progress. Unlike [Instance.Drain],
// the request stays in force when the instance restarts, and never expires. An instance that starts
// drained logs a warning. Draining an absent instance ends its grace period.
//
// SetDrained fails with strata.ErrNoNode if there is no such group, and with strata.ErrBadArguments
// if the name is not an instance's, or if there is no such request to end.
func SetDrained(ctx context.Context, node tiers.Provider, path, name string, drained bool) error {
	state, err := readState(ctx, node.Tier(), path)
	if err == nil && drained && !state.Drained[name] && !slices.ContainsFunc(state.Standings(),
		func(in sharding.Standing) bool { return in.Name == name }) {
		err = fmt.Errorf("%w: the group has no instance of that name", tiers.ErrBadArguments)
	}
	if err == nil {
		err = sharding.SetDrained(ctx, node.Tier(), path, name, drained)
	}
	if err != nil {
		return fmt.Errorf("set the drain of instance %.255q in %s: %w", name, path, err)
	}
	return nil
}
