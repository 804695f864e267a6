package sharding

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// keptPath returns the path of a persistent znode that stores the assignments of named members as a
// JSON list of targets. Only the coordinator writes it, in the same transaction as the
// members' znodes.
func (l *Lists) keptPath() string { return l.Path + "/kept" }

// readKept returns the data of the znode at keptPath, and creates the znode if it is missing.
func (c *listCoordinator) readKept(ctx context.Context) ([]byte, error) {
	view, err := c.term.tier().Read(ctx, tiers.Query{Path: c.keptPath(), Want: tiers.WantData})
	if errors.Is(err, tiers.ErrNoNode) {
		return nil, steps.MakeAll(ctx, c.term.tier(), c.keptPath())
	}
	return view.Data, err
}

// decodeKept parses the stored assignments. It returns nil for invalid data, in which case no
// shards are reserved.
func decodeKept(data []byte) []target {
	var kept []target
	if json.Unmarshal(data, &kept) != nil || slices.ContainsFunc(kept,
		func(t target) bool { return t.check() != nil }) {
		return nil
	}
	return kept
}

func encodeKept(members []listMember) []byte {
	kept := []target{}
	for _, m := range members {
		if m.Name != "" && m.share.weight > 0 {
			kept = append(kept, m.target)
		}
	}
	slices.SortFunc(kept, func(a, b target) int { return cmp.Compare(a.Name, b.Name) })
	data, _ := json.Marshal(kept) // a []target always marshals
	return data
}

// applyGracePeriod returns reserved shards to members that have rejoined, and adds placeholders for
// absent members whose grace period is still running. next is the earliest end of such a period.
//
// A killed process may rejoin before its old session expires, so two members can have the same
// name. The newer one is assigned the shards, and acquires each of them when the old session's lock
// is released.
func (c *listCoordinator) applyGracePeriod(
	members []listMember, kept []target,
) (all []listMember, next time.Time) {
	slices.SortFunc(members, func(a, b listMember) int { return cmp.Compare(a.created, b.created) })
	newest := make(map[string]*listMember)
	for i := range members {
		m := &members[i]
		if m.Name == "" {
			continue
		}
		if old := newest[m.Name]; old != nil {
			m.share.has = append(slices.Clone(m.share.has), old.share.has...)
			old.share.weight, old.share.has = 0, nil
		}
		newest[m.Name] = m
	}

	// A reservation does not cover the shards that a present member already has.
	owned := make(map[int]bool)
	for _, m := range members {
		for _, shard := range m.share.has {
			owned[shard] = true
		}
	}

	now, missing := time.Now(), make(map[string]time.Time)
	for _, t := range kept {
		has := slices.DeleteFunc(slices.Clone(t.Shards),
			func(shard int) bool { return owned[shard] })
		if rejoined := newest[t.Name]; rejoined != nil {
			rejoined.share.has = append(slices.Clone(rejoined.share.has), has...)
			continue
		}
		since, missed := c.missingSince[t.Name]
		if !missed {
			since = now
		}
		missing[t.Name] = since
		ends := since.Add(c.Keep)
		if !now.Before(ends) {
			continue // the grace period is over, so the reservation is dropped
		}
		if next.IsZero() || ends.Before(next) {
			next = ends
		}
		id := "/" + t.Name
		members = append(members, listMember{target: t, id: id,
			share: share{id: id, weight: t.Weight, has: has}})
	}
	c.missingSince = missing
	return members, next
}
