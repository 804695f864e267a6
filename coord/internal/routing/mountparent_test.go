//go:build integration || long

package routing_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A route to another tree appears as a child of its parent, which is therefore not empty.
func TestParentOfMountPointIsNotDeleted(t *testing.T) {
	t.Parallel()
	container := tiers.Op{Mode: tiers.Container}
	expiring := tiers.Op{Mode: tiers.PersistentTTL, TTL: 10 * time.Second}
	for name, c := range map[string]struct {
		dir    string // the directory of the parent, which selects its tier
		parent tiers.Op
		tier   string // of the mount point
		move   bool
	}{
		"container, moved child":  {"", container, coord.TierEventual, true},
		"TTL znode, moved child":  {"", expiring, coord.TierEventual, true},
		"container, added route":  {"", container, coord.TierEventual, false},
		"TTL znode, added route":  {"", expiring, coord.TierEventual, false},
		"container, eventual dir": {"/services", container, coord.TierStrong, false},
		"TTL znode, eventual dir": {"/services", expiring, coord.TierStrong, false},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				n := startCluster(t, 1)[0]
				remove := func(path string) tiers.Op {
					return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
				}
				parent, mount := c.dir+"/shop", c.dir+"/shop/api"
				op := create(parent, c.parent.Mode)
				op.TTL = c.parent.TTL
				do(t, n.Tier(), 0, op)
				do(t, n.Tier(), 0, create(mount, tiers.Persistent))
				if !c.move {
					do(t, n.Tier(), 0, remove(mount))
				}
				changeRoutes(t, n, coord.RouteChange{
					Set: []coord.Route{{Prefix: mount, Tier: c.tier}}, Move: c.move,
				})
				<-time.After(150 * time.Second) // two scans
				if isMissing(t, n, parent) {
					t.Fatalf("%s was deleted, although it has the mount point %s", parent, mount)
				}
				_, err := tiers.Do(t.Context(), n.Tier(), tiers.Txn{Ops: []tiers.Op{remove(parent)}})
				if !errors.Is(err, tiers.ErrNotEmpty) {
					t.Errorf("delete %s = %v, want %v", parent, err, tiers.ErrNotEmpty)
				}

				changeRoutes(t, n, coord.RouteChange{Remove: []string{mount}, Hide: true})
				<-time.After(150 * time.Second)
				if !isMissing(t, n, parent) {
					t.Errorf("%s still exists after the route of its only child was removed",
						parent)
				}
			})
		})
	}
}
