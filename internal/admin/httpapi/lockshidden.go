package httpapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/tiers"
)

// lockVisibility decides which locks one caller may list. Listing the contenders of a hidden lock
// would bypass an ACL.
//
// A znode is hidden if it is unreadable, or if anyone may read it and its parent is hidden. A team
// thus sees the prefixes that it was granted without reading their ancestors. Public znodes, which
// ZooKeeper clients create by default, are still protected by their directory. That protection
// does not apply to a prefix that the caller names, because the caller could list that directly.
type lockVisibility struct {
	blockers   map[string]string // for each hidden lock, the deepest unreadable znode that hides it
	unreadable map[string]bool   // all znodes that hide a lock
}

// checkVisibility reads the ACLs that decide whether the given locks are hidden from t.
func checkVisibility(ctx context.Context, t tiers.Tier, all []lockStanding) (_ lockVisibility, err error) {
	read := func(path string, want tiers.Want) (acl []tiers.ACL, denied bool) {
		v, readErr := t.Read(ctx, tiers.Query{Path: path, Want: want, Prefix: true})
		if batch.Failed(readErr) {
			err = withoutPath("check the ACLs", readErr)
		}
		return v.ACL, errors.Is(readErr, tiers.ErrNoAuth)
	}
	causes := make(map[string][]string) // the unreadable znodes that hide each path, topmost first
	var hiddenBy func(path string) []string
	hiddenBy = func(path string) []string {
		cause, cached := causes[path]
		if cached || err != nil || !tiers.ValidPath(path) { // a lock at the root has no Path
			return cause
		}
		if path != "/" {
			cause = hiddenBy(tiers.ParentPath(path))
		}
		if _, denied := read(path, tiers.WantStat); denied {
			cause = append(slices.Clip(cause), path)
		} else if cause != nil {
			if acl, _ := read(path, tiers.WantACL); !isPublic(acl) {
				cause = nil
			}
		}
		causes[path] = cause
		return cause
	}

	v := lockVisibility{blockers: make(map[string]string), unreadable: make(map[string]bool)}
	for i := range all {
		x := &all[i]
		// A semaphore keeps its holders and waiters in separate directories, with their own ACLs.
		dirs := []string{x.Path}
		for _, c := range slices.Concat(x.Holders, x.Waiting) {
			dirs = append(dirs, tiers.ParentPath(c.Znode))
		}
		for _, dir := range dirs {
			for _, blocker := range hiddenBy(dir) {
				v.unreadable[blocker] = true
				v.blockers[x.Path] = max(v.blockers[x.Path], blocker) // a descendant sorts later
			}
		}
	}
	return v, err
}

// hides reports whether the lock at path is hidden from a caller that has named the given prefix,
// which may be empty.
func (v lockVisibility) hides(path, named string) bool {
	blocker, hidden := v.blockers[path]
	if hidden && named != "" && tiers.AtOrBelow(path, named) {
		return tiers.AtOrBelow(blocker, named)
	}
	return hidden
}

// countTopmost counts the paths at or below root, except the descendants of other such paths.
func countTopmost(paths map[string]bool, root string) (n int) {
	for path := range paths {
		topmost := tiers.AtOrBelow(path, root)
		for topmost && path != root {
			path = tiers.ParentPath(path)
			topmost = !paths[path]
		}
		if topmost {
			n++
		}
	}
	return n
}

// isPublic reports whether acl lets anyone read, or is unknown.
func isPublic(acl []tiers.ACL) bool {
	return len(acl) == 0 || slices.ContainsFunc(acl, func(e tiers.ACL) bool {
		return e.Who == tiers.Anyone && e.Perms&tiers.PermRead != 0
	})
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
