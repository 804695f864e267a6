package config

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/tiers"
)

// A Value whose znode is deleted keeps its last value, because an accident must not reset every
// application. The exception is the rollback of a release that created the znode, after which the
// Value returns to its default.
//
// Only the znode's history distinguishes the two, so the Value reads it once for each deletion.
// Until that read has a result, the Value keeps its last value and known.due stays set. That keeps
// it out of snapshots, which would otherwise combine it with the other values of the rollback.

var errRecreated = fmt.Errorf("%w: the znode was recreated while its history was read", tiers.ErrUnavailable)

// resolveDeletion decides whether a Value keeps the version of its znode that has the zxid held.
// The znode was missing from the given tree at the zxid missingAt. After an error, the decision
// remains pending.
func (v *Value[T]) resolveDeletion(
	ctx context.Context, tree treeID, held, missingAt tiers.Zxid,
) error {
	// The member's replica suffices, so that a rollback does not cause a quorum read for each
	// application. Both zxids bound the read, because a cache may not know the deletion's zxid.
	view, err := v.tier.Read(ctx, tiers.Query{
		Path: v.path, Want: tiers.WantHistory, Prefix: true, AtLeast: max(held, missingAt),
	})
	switch {
	case isHistoryInaccessible(err):
		view.History = nil
	case err != nil:
		return fmt.Errorf("read the history of the deleted value: %w", err)
	case view.Stat != tiers.Stat{}:
		return errRecreated
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	k := &v.known
	if k.deleted == nil { // Set or Update has stored a new value meanwhile
		return errRecreated
	}
	k.due, k.kept = false, true
	// The Value may have missed a recreation and a further deletion, which must not make it keep a
	// version that was rolled back.
	i := slices.IndexFunc(view.History, func(r tiers.Revision) bool {
		return r.Deleted && revert.IsRollback(r.Note)
	})
	if i == 0 || i > 0 && view.History[i].Zxid > held {
		v.resetToDefault()
		k.tree, k.rolledBack = tree, view.History[i].Zxid
	}
	return nil
}

// isHistoryInaccessible reports whether a read has failed because the history is absent or denied.
func isHistoryInaccessible(err error) bool {
	return slices.ContainsFunc([]error{
		tiers.ErrNoHistory, tiers.ErrNoNode, tiers.ErrNoAuth, tiers.ErrContract,
	}, func(target error) bool { return errors.Is(err, target) })
}
