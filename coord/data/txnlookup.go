package data

import (
	"context"
	"errors"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// lookupBatchSize is the number of paths in one request of lookUp. All requests are in flight at
// the same time.
const lookupBatchSize = 1024

// existence predicts whether the znode at path exists before a transaction.
type existence func(path string) (bool, error)

// lookUp reads, in one round trip, the existence of every znode that a plan for list can depend on.
func lookUp(ctx context.Context, tier tiers.Tier, list []step) (existence, error) {
	parts, index := uncertainPaths(list)
	errs := make([]error, len(parts))
	var requests []*tiers.Pending
	for batch := range slices.Chunk(parts, lookupBatchSize) {
		results := errs[len(requests)*lookupBatchSize:]
		requests = append(requests, tiers.FollowParts(ctx, tiers.Uncached(tier),
			tiers.Query{Parts: batch, Fresh: true}, nil,
			func(i int, _ tiers.View, err error) { results[i] = err }))
	}
	for _, request := range requests {
		select {
		case <-request.Done():
		case <-ctx.Done():
			return nil, ctxerr.Of(ctx)
		}
	}
	if ctx.Err() != nil { // a canceled read may report an unknown outcome, but nothing was written
		return nil, ctxerr.Of(ctx)
	}
	return func(path string) (bool, error) {
		i, ok := index[path]
		switch {
		case !ok, errors.Is(errs[i], tiers.ErrNoNode):
			return false, nil
		case errors.Is(errs[i], tiers.ErrNoAuth): // only an existing znode can deny a read
			return true, nil
		}
		return errs[i] == nil, errs[i]
	}, nil
}

// uncertainPaths returns the reads of the znodes that the steps update, create or delete if they
// exist, and of their ancestors, together with the position of each path.
func uncertainPaths(list []step) (parts []tiers.Part, index map[string]int) {
	index = make(map[string]int)
	for i := range list {
		s := &list[i]
		path := s.path
		if s.creates() {
			path = steps.Parent(path)
		} else if !s.dependsOnExistence() {
			continue
		}
		// The tier rejects a path that is deeper than tiers.MaxDepth anyway.
		for depth := 0; path != "/" && depth <= tiers.MaxDepth; depth++ {
			if _, listed := index[path]; listed {
				break
			}
			index[path] = len(parts)
			parts = append(parts, tiers.Part{Path: path, Want: tiers.WantStat})
			path = steps.Parent(path)
		}
	}
	return parts, index
}
