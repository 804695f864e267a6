// Package autocreate translates an operation with [tiers.AutoCreate] into ordinary creates.
//
// From feature level 4 on, it is part of the replicated state machine. Changing any of its results
// requires a new feature level.
package autocreate

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// The ancestors that one transaction creates may cost MaxCost in total, and each costs ancestorCost
// plus the length of its path. A request could otherwise create an amount of data that is quadratic
// in its size.
const ancestorCost, MaxCost = 128, 1 << 20

// Paths yields the paths that op may create through AutoCreate, from the bottom up.
func Paths(op *tiers.Op) iter.Seq[string] {
	return func(yield func(string) bool) {
		path := op.Path
		for n := range op.AutoCreate.Levels {
			if n > 0 || op.Kind != tiers.OpSetData {
				path = tiers.ParentPath(path)
			}
			if path == "/" || !yield(path) {
				return
			}
		}
	}
}

// Expand returns the creates that replace op, which has failed with ErrNoNode: those of its missing
// ancestors from the top down, and then that of its own znode. If more ancestors are missing than
// op allows, the first create will fail with ErrNoNode too. Expand returns nil if op must not
// create anything. It adds to cost, which is the transaction's total so far.
//
// The paths are copies, because a znode must not retain the longer string that op.Path is part of.
func Expand(op *tiers.Op, exists func(path string) bool, cost *int) []tiers.Op {
	if op.AutoCreate.Levels == 0 ||
		tiers.AtOrBelow(op.Path, "/zookeeper") || // package control authorizes only explicit ops
		strings.Count(op.Path, "/") > tiers.MaxDepth || !tiers.ValidPath(tiers.ParentPath(op.Path)) {
		return nil
	}
	ancestor := tiers.Op{Kind: tiers.OpCreate, ACL: tiers.OpenACL, Inherit: op.AutoCreate.Inherit}
	own := *op
	switch {
	case op.Kind == tiers.OpCreate:
	case op.Kind == tiers.OpSetData && op.Version == tiers.AnyVersion &&
		(op.Mode == tiers.Persistent || op.Mode == tiers.PersistentTTL):
		own = ancestor
		own.Path, own.Data, own.Mode, own.TTL = strings.Clone(op.Path), op.Data, op.Mode, op.TTL
	default:
		return nil
	}
	if op.AutoCreate.Implicit {
		ancestor.Version = tiers.Implicit
	}
	creates := []tiers.Op{own}
	for path := range Paths(op) {
		if exists(path) {
			break
		}
		if path == op.Path {
			continue
		}
		*cost += ancestorCost + len(path)
		if *cost > MaxCost {
			return nil
		}
		ancestor.Path = strings.Clone(path)
		creates = append(creates, ancestor)
	}
	slices.Reverse(creates)
	return creates
}

// Error returns the error of op, given that of one of its creates, which may be nil. It names the
// znode if that is an ancestor.
func Error(op, create *tiers.Op, err error) error {
	if err == nil || create.Path == op.Path || errors.Is(err, tiers.ErrNoNode) {
		return err
	}
	return fmt.Errorf("create the missing ancestor %s: %w", create.Path, err)
}
