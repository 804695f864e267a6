package check

import (
	"fmt"
	"slices"
)

// checkWatch verifies that a session receives a watch event before any response that shows the
// change. This also detects lost events.
func checkWatch(ops History) *Violation {
	armed := make(map[string]Op) // by client
	for _, op := range ops {
		switch op.Kind {
		case Arm:
			armed[op.Client] = op
		case Notify:
			delete(armed, op.Client)
		case Observe:
			if arm, ok := armed[op.Client]; ok && op.Version > arm.Version {
				return violation("change visible before its watch event", arm, op)
			}
		}
	}
	return nil
}

// CompareCache returns an error unless a cache and the tree have the same entries, in any order.
func CompareCache(cache, tree []string) error {
	subtract := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(s string) bool {
			return slices.Contains(b, s)
		})
	}
	stale, missing := subtract(cache, tree), subtract(tree, cache)
	if len(stale)+len(missing) > 0 {
		return fmt.Errorf("stale entries %v, missing entries %v", stale, missing)
	}
	return nil
}
