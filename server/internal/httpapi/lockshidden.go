package httpapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// filterReadableLocks removes the locks that are at or below an unreadable znode, because listing
// their contenders would bypass its ACL. hidden counts those znodes, excluding descendants.
func filterReadableLocks(
	ctx context.Context, t tiers.Tier, all []lock.Standing,
) (readable []lock.Standing, hidden int, err error) {
	denied := make(map[string]bool) // by path, including denials by an ancestor
	var isDenied func(path string) bool
	isDenied = func(path string) bool {
		result, cached := denied[path]
		if cached || err != nil {
			return result
		}
		if result = path != "/" && isDenied(tiers.ParentPath(path)); !result {
			_, readErr := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, Prefix: true})
			if result = errors.Is(readErr, tiers.ErrNoAuth); result {
				hidden++
			} else if readErr != nil && !errors.Is(readErr, tiers.ErrNoNode) {
				err = withoutPath("check the ACLs", readErr)
			}
		}
		denied[path] = result
		return result
	}
	// Check each holder and waiter too, because a semaphore keeps them in separate directories with
	// their own ACLs.
	parentDenied := func(c lock.Claimant) bool { return isDenied(tiers.ParentPath(c.Znode)) }
	readable = slices.DeleteFunc(all, func(x lock.Standing) bool {
		return tiers.ValidPath(x.Path) && isDenied(x.Path) || // a lock at the root has no Path
			slices.ContainsFunc(x.Holders, parentDenied) ||
			slices.ContainsFunc(x.Waiting, parentDenied)
	})
	if err != nil {
		return nil, 0, err
	}
	return readable, hidden, nil
}

// withoutPath returns the error of a read without its path, which the caller may not be allowed to
// know.
func withoutPath(operation string, err error) error {
	for {
		read, ok := errors.AsType[*tiers.OpError](err)
		if !ok {
			return fmt.Errorf("%s: %w", operation, err)
		}
		err = read.Err
	}
}
