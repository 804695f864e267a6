package config

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Without a quorum, Snapshot cannot confirm that its values are current. They are nevertheless
// consistent if they all match one earlier state of the cluster, such as a member's replica or an
// agent's cached subtree. Reading each value from the cache would not prove that, because subtrees
// of different ages can hold half of a release. A staged value is in no such state.

// quorumWait is how long Snapshot waits for a quorum before it tries the local state. A node may
// need much longer to detect that it has no quorum.
const quorumWait = time.Second

// withQuorumWait limits ctx to quorumWait, and leaves half of its time for an alternative.
func withQuorumWait(ctx context.Context) (context.Context, context.CancelFunc) {
	wait := quorumWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, wait)
}

// verify checks the captured values with a quorum if there is one, and otherwise with the local
// state.
func (g *Group) verify(ctx context.Context, captures []capture) error {
	if anyStaged(captures) {
		if err := g.verifyWithQuorum(ctx, captures); err != nil {
			return err
		}
		return g.verifyRollouts(ctx, captures)
	}
	limited, cancel := withQuorumWait(ctx)
	defer cancel()
	err := g.verifyWithQuorum(limited, captures)
	timedOut := err != nil && limited.Err() != nil
	if errors.Is(err, errCatchingUp) || !timedOut && !retry.Transient(err) {
		return err
	}
	if g.matchesLocalState(ctx, captures) {
		return firstInvalid(captures)
	}
	if timedOut { // the quorum may only be slow
		return g.verifyWithQuorum(ctx, captures)
	}
	return err
}

// matchesLocalState reports whether one read without a quorum returns all captured values.
func (g *Group) matchesLocalState(ctx context.Context, captures []capture) bool {
	t := g.Tier()
	// Prefix makes an offline agent refuse to combine different states, and Local permits the read
	// on a strong route.
	q := tiers.Query{Prefix: true, Local: true}
	for _, c := range captures {
		if c.known.tree != treeOf(t.Contract(c.path)) && c.known.at != 0 {
			return false
		}
		q.Parts = append(q.Parts, tiers.Part{Path: c.path, Want: tiers.WantData})
		for _, id := range c.identities {
			if !slices.Contains(q.Caller, id) {
				q.Caller = append(q.Caller, id)
			}
		}
	}
	if len(q.Parts) > 1 && !tiers.ReadsParts(t) {
		return false
	}
	matches := true
	_, err := tiers.FollowParts(ctx, t, q, nil, func(i int, v tiers.View, err error) {
		matches = matches && captures[i].known.matches(&v, err)
	}).Wait(ctx)
	return err == nil && matches
}

// firstInvalid returns the error of the first captured value whose document is invalid, or nil.
func firstInvalid(captures []capture) error {
	for i := range captures {
		if k := &captures[i].known; k.deleted == nil && k.bad != nil {
			return k.bad
		}
	}
	return nil
}
