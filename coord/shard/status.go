package shard

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/coord/internal/sharding"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// Status is a consistent snapshot of a group, as "strata shards" shows it.
type Status struct {
	Spec      Spec             `json:"spec"`
	Instances []InstanceStatus `json:"instances"` // sorted by name
	Routes    []Route          `json:"routes"`    // indexed by shard
	Moves     []Move           `json:"moves"`     // sorted by shard
}

// InstanceStatus describes an instance and counts its assignments.
type InstanceStatus struct {
	Endpoint
	Weight int `json:"weight"`
	// State is "active", "draining", "drained", "unhealthy", or "stalled" while the instance is
	// avoided because its Primary function was not ready in time.
	State       string `json:"state"`
	Primaries   int    `json:"primaries"`
	Secondaries int    `json:"secondaries"`
}

// Move is a pending assignment of a shard's primary or secondary role to an instance.
type Move struct {
	Shard int    `json:"shard"`
	Role  string `json:"role"`           // "primary" or "secondary"
	From  string `json:"from,omitempty"` // the name of the instance that still has the role
	To    string `json:"to"`
	// Step is "preparing" while the target loads the shard, "handover" while it waits for the
	// previous primary, and "starting" after its Primary function was not ready in time.
	Step string `json:"step"`
	// Reason is "unassigned", "failover", "rebalance", "drain", "stalled" or "replicate".
	Reason string `json:"reason"`
}

// Inspect reads the status of the group at path. It needs no quorum, and may then be out of date.
// It fails with tiers.ErrNoNode if there is no such group.
func Inspect(ctx context.Context, node tiers.Provider, path string) (*Status, error) {
	status, err := inspect(ctx, node.Tier(), path)
	if err != nil {
		return nil, fmt.Errorf("inspect shards at %s: %w", path, err)
	}
	return status, nil
}

func inspect(ctx context.Context, t tiers.Tier, path string) (*Status, error) {
	if err := steps.CheckPath(path); err != nil {
		return nil, err
	}
	// Check that path holds a shard table before loading its subtree, so that a wrong path does not
	// load unrelated znodes.
	view, err := t.Read(ctx,
		tiers.Query{Path: sharding.TablePath(path), Want: tiers.WantData, Local: true})
	if err != nil {
		return nil, err
	}
	spec, err := sharding.DecodeSpec(view.Data)
	if err != nil {
		return nil, err
	}
	state := sharding.NewState(path)
	if err := sharding.Follow(ctx, t, path, func(u sharding.Update) (bool, error) {
		for i := range u.Changes {
			state.Load(&u.Changes[i])
		}
		return true, nil
	}); err != nil {
		return nil, err
	}
	status := &Status{Spec: Spec{spec.Shards, spec.Secondaries}, Instances: []InstanceStatus{},
		Moves: []Move{}}
	for shard := range spec.Shards {
		status.Routes = append(status.Routes, routeOf(state.Table, shard))
	}
	for _, id := range slices.Sorted(maps.Keys(state.Instances)) {
		status.addInstance(state, id)
	}
	slices.SortStableFunc(status.Instances,
		func(a, b InstanceStatus) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortStableFunc(status.Moves, func(a, b Move) int { return cmp.Compare(a.Shard, b.Shard) })
	return status, nil
}

// addInstance adds an instance to the status, along with the shards that are moving to it.
func (s *Status) addInstance(state *sharding.State, id string) {
	record := state.Instances[id]
	in := InstanceStatus{Endpoint: endpointOf(record.Endpoint), Weight: record.Weight}
	for shard, a := range state.Assignments[id] {
		move := Move{Shard: shard, Role: string(a.Role), To: in.Name, Step: "preparing",
			Reason: cmp.Or(a.Reason, "replicate")}
		pending := !state.Warm(shard, id)
		switch holder, _ := state.Primary(shard); a.Role {
		case sharding.Primary:
			in.Primaries++
			if pending = holder.ID != id; holder.ID != "" {
				move.From, move.Step = holder.Name, "handover"
			}
			if record.StalledOn(shard) && (holder.ID == "" || holder.ID == id) {
				move.From, move.Step, move.Reason, pending = "", "starting", "stalled", true
			}
		case sharding.Secondary:
			in.Secondaries++
			if a.Becomes != "" {
				move.Role, move.From, pending = string(a.Becomes), state.Instances[a.From].Name, true
			}
		default:
			continue
		}
		if pending {
			s.Moves = append(s.Moves, move)
		}
	}
	switch {
	case record.Unhealthy:
		in.State = "unhealthy"
	case record.Weight > 0 && len(record.Stalled) > 0:
		in.State = "stalled"
	case record.Weight > 0:
		in.State = "active"
	case in.Primaries+in.Secondaries > 0:
		in.State = "draining"
	default:
		in.State = "drained"
	}
	s.Instances = append(s.Instances, in)
}
