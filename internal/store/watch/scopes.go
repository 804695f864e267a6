package watch

import (
	"math/bits"

	"github.com/strata-coord/strata/tiers"
)

// scopes is a bit set of the watch scopes that a watcher has on a path.
type scopes uint8

const (
	data       = scopes(1) << tiers.ScopeData
	children   = scopes(1) << tiers.ScopeChildren
	persistent = scopes(1) << tiers.ScopePersistent
	recursive  = scopes(1) << tiers.ScopeRecursive
	all        = data | children | persistent | recursive
)

func (s scopes) len() int { return bits.OnesCount8(uint8(s)) }

// scopesOf converts s to a bit set, which is empty for an unknown scope.
func scopesOf(s tiers.Scope) scopes {
	switch s {
	case tiers.ScopeAny:
		return all
	case tiers.ScopeData, tiers.ScopeChildren, tiers.ScopePersistent, tiers.ScopeRecursive:
		return 1 << s
	}
	return 0
}

// matched returns the scopes that fire for an event of type t on their own path,
// and the one-shot scopes among them. A child watch fires when its znode is deleted, and a
// recursive watch never fires for NodeChildrenChanged.
func matched(t tiers.EventType) (oneShot, matching scopes) {
	switch t {
	case tiers.NodeCreated, tiers.NodeDataChanged:
		return data, data | persistent | recursive
	case tiers.NodeDeleted:
		return data | children, data | children | persistent | recursive
	case tiers.NodeChildrenChanged:
		return children, children | persistent
	}
	return 0, 0
}
