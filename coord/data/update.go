package data

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// ErrRecreated indicates that [Update] wrote its value to a znode that another client had deleted
// and created again since the value was read. The write was applied and replaced that client's
// value. It occurs only in custom tiers without tiers.Contract.ExtendedOps, which cannot compare
// zxids.
var ErrRecreated = ctxerr.NewResult("another client recreated the znode during the update, and the write replaced its value")

// Update replaces the value of the znode at path with the result of modify, without overwriting
// concurrent updates, and returns the znode's new metadata.
//
// modify receives the latest committed value, even on a readonly route, and may change that slice.
// If the znode is missing, value is nil and exists is false, and Update creates the znode as [Put]
// does. If modify returns an error, Update writes nothing and returns an error that wraps it.
//
// If another client changes, deletes or recreates the znode first, Update backs off and calls
// modify again, until ctx is done. modify should therefore have no side effects. At most one of its
// results is written: Update returns strata.ErrUnknownOutcome instead of retrying a write that may
// have been applied.
//
// Reading the znode does not settle such a write if other clients also update it, as with a shared
// counter. If the [tiers.UnknownOutcomeError] has a write ID, pass it to Node.Outcome on a member.
// An agent cannot look up outcomes, and has no ID if it lost the member's response. To make a retry
// safe in every case, store a unique request ID in the value, and let modify check for it.
//
// Update fails with strata.ErrContract on eventual routes, which cannot compare versions. For
// custom tiers, see [ErrRecreated].
func Update(
	ctx context.Context, t Tree, path string,
	modify func(value []byte, exists bool) ([]byte, error),
) (_ tiers.Stat, err error) {
	const what = "update"
	if err := checkPath(what, path); err != nil {
		return tiers.Stat{}, err
	}
	c, err := steps.AwaitContract(ctx, t.Tier(), path)
	if err != nil {
		return tiers.Stat{}, opError(what, path, err)
	}
	if !c.Conditional {
		return tiers.Stat{}, opError(what, path, &tiers.ContractError{
			Tier: c.Tier, Path: path, What: "a read-modify-write",
			Hint: "route the path to the strong or readonly tier",
		})
	}

	attempts := retry.Attempts{Backoff: retry.ConflictBackoff()}
	defer func() { err = attempts.Explain(ctx, err) }()
	for {
		value, old, exists, err := getLatest(ctx, t, path)
		if err != nil {
			return tiers.Stat{}, opError(what, path, err)
		}
		if value, err = modify(value, exists); err != nil {
			return tiers.Stat{}, &tiers.OpError{Op: what, Path: path, Err: err}
		}

		var stat tiers.Stat
		if exists {
			stat, err = replace(ctx, writerOf(t), path, value, &old)
		} else {
			stat, err = putAnySize(ctx, writerOf(t), path, value, optionsOf(path, IfMissing()))
		}
		if err == nil {
			return stat, nil
		}

		if !steps.IsConflict(err) {
			return stat, opError(what, path, err)
		}
		if err := attempts.Wait(ctx, retry.ErrConflict); err != nil {
			return tiers.Stat{}, &tiers.OpError{Op: what, Path: path,
				Err: fmt.Errorf("nothing was written: %w", err)}
		}
	}
}

// getLatest is like Get, but is linearizable on readonly routes too, and reports a missing znode
// without an error.
func getLatest(
	ctx context.Context, t Tree, path string,
) (value []byte, stat tiers.Stat, exists bool, err error) {
	v, err := t.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
	value, stat = bytes.Clone(v.Data), v.Stat
	if _, is := large.Size(path, v.Data); is && err == nil {
		value, stat, err = getLarge(ctx, t, path, v)
	}
	if errors.Is(err, tiers.ErrNoNode) && !errors.Is(err, large.ErrGone) {
		return nil, tiers.Stat{}, false, nil
	}
	return value, stat, err == nil, err
}

// replace writes value unless the znode has changed since old was read.
func replace(
	ctx context.Context, t tiers.Tier, path string, value []byte, old *tiers.Stat,
) (tiers.Stat, error) {
	// The version lets an agent reconstruct the result if the member's response is lost.
	c := optionsOf(path, IfMzxid(old.Mzxid), IfVersion(old.Version))
	stat, err := putAnySize(ctx, t, path, value, c)
	if steps.Unsupported(err) {
		return replaceByVersion(ctx, t, path, value, old)
	}
	return stat, err
}
