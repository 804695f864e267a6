package eventual

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// A member of release 0.3.0 would otherwise never receive the deletion.
func TestSyncIsRefusedToOldReleaseThatMissedDroppedTombstone(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(c *Config) { c.DropTombstones = func() bool { return true } })
		m := c.members[0]
		// from030 returns a message of release 0.3.0 with the given version vector.
		from030 := func(known crdt.Vector) *message {
			b, err := wire.Marshal(&wireMessage{Version: version, Known: toWireVector(known)},
				&wireTrailer{Format: 1})
			if err != nil {
				t.Fatal(err)
			}
			p, err := decode(b)
			if err != nil {
				t.Fatal(err)
			}
			return p
		}
		m.do(t, 0, create("/services/a", tiers.Persistent))
		stale := from030(m.tier.known().known)
		m.do(t, 0, remove("/services/a"))
		current := from030(m.tier.known().known)
		if r := receiptOf(current); r != nil {
			t.Errorf("receiptOf(release 0.3.0) = %v, want nil", r)
		}
		if _, err := m.tier.replicator.handleSync(stale); err != nil || m.tier.Stats().Tombstones != 1 {
			t.Errorf("sync before the drop = %v, with %+v; want nil and 1 tombstone", err, m.tier.Stats())
		}
		<-time.After(dropTime)
		if _, err := m.tier.replicator.handleSync(stale); err == nil || m.tier.Stats().Tombstones != 0 {
			t.Errorf("sync after the drop = %v, with %+v; want an error and no tombstone", err, m.tier.Stats())
		}
		if _, err := m.tier.replicator.handleSync(current); err != nil {
			t.Errorf("sync of a member that has the tombstone = %v, want nil", err)
		}
	})
}
