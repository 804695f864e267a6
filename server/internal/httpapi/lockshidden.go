package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/tiers"
)

// filterReadableLocks removes the locks whose znode is hidden from t, because listing their
// contenders would bypass an ACL. hidden counts the znodes that hide them, excluding descendants.
//
// A znode is hidden if it is unreadable, or if it has the open ACL and its parent is hidden. A team
// thus sees the prefixes that it was granted without reading their ancestors. Open znodes, which
// ZooKeeper clients create by default, are still protected by their directory.
func filterReadableLocks(
	ctx context.Context, t tiers.Tier, all []lock.Standing,
) (readable []lock.Standing, hidden int, err error) {
	read := func(path string, want tiers.Want) (acl []tiers.ACL, denied bool) {
		v, readErr := t.Read(ctx, tiers.Query{Path: path, Want: want, Prefix: true})
		if batch.Failed(readErr) {
			err = withoutPath("check the ACLs", readErr)
		}
		return v.ACL, errors.Is(readErr, tiers.ErrNoAuth)
	}
	causes := make(map[string]string) // the topmost znode that hides each path, or ""
	var hiddenBy func(path string) string
	hiddenBy = func(path string) string {
		cause, cached := causes[path]
		if cached || err != nil {
			return cause
		}
		if path != "/" {
			cause = hiddenBy(tiers.ParentPath(path))
		}
		if _, denied := read(path, tiers.WantStat); denied {
			cause = cmp.Or(cause, path)
		} else if cause != "" {
			if acl, _ := read(path, tiers.WantACL); !isOpen(acl) {
				cause = ""
			}
		}
		causes[path] = cause
		return cause
	}

	counted := make(map[string]bool)
	isHidden := func(path string) bool {
		cause := hiddenBy(path)
		if cause != "" {
			counted[cause] = true
		}
		return cause != ""
	}
	// Check each holder and waiter too, because a semaphore keeps them in separate directories with
	// their own ACLs.
	parentHidden := func(c lock.Claimant) bool { return isHidden(tiers.ParentPath(c.Znode)) }
	readable = slices.DeleteFunc(all, func(x lock.Standing) bool {
		return tiers.ValidPath(x.Path) && isHidden(x.Path) || // a lock at the root has no Path
			slices.ContainsFunc(x.Holders, parentHidden) ||
			slices.ContainsFunc(x.Waiting, parentHidden)
	})
	if err != nil {
		return nil, 0, err
	}
	return readable, len(counted), nil
}

// isOpen reports whether acl is the open ACL, or is unknown.
func isOpen(acl []tiers.ACL) bool { return len(acl) == 0 || slices.Equal(acl, tiers.OpenACL) }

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
