package watch

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// ErrTooDeep is the cause with which a tier refuses a watch; see [NeedsZnode].
var ErrTooDeep = fmt.Errorf("%w: the path of a recursive watch does not exist and has more than %d levels: watch an ancestor instead",
	tiers.ErrBadArguments, tiers.MaxDepth)

// NeedsZnode reports whether a watch must be refused unless its znode exists. That applies to a
// recursive watch deeper than tiers.MaxDepth. Such a znode can exist in the eventual tier, or if it
// predates that limit.
func NeedsZnode(path string, scope tiers.Scope) bool {
	return scope == tiers.ScopeRecursive && len(path) > tiers.MaxDepth &&
		strings.Count(path, "/") > tiers.MaxDepth
}

// QueryNeedsZnode applies [NeedsZnode] to the watch of q, if it has one.
func QueryNeedsZnode(q *tiers.Query) bool {
	return q.Watch != nil && NeedsZnode(q.Path, q.Watch.Scope)
}
