package strong

import (
	"time"

	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Znode is the complete state of a znode, including its kind and its unredacted ACL.
type Znode = tree.Znode

// Walk visits root and its descendants in this member's tree, parents first, without checking ACLs.
// It skips the descendants of a znode for which visit returns false. Concurrent changes may or may
// not be visible.
func Walk(t *Tier, root string, visit func(*Znode) bool) {
	tree.Walk(t.tree, root, time.Now().UnixMilli(), visit)
}

// Mute suppresses the watch events of the paths for which muted returns true, until the next call.
// If muted is nil, all events are delivered. muted must not block or call t.
func Mute(t *Tier, muted func(path string) bool) { t.tree.Hub().Mute(muted) }
