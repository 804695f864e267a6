package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

func TestWorthSnapshot(t *testing.T) {
	big := tree.Stats{Znodes: 1_000_000, DataBytes: 100_000_000}
	for _, row := range []struct {
		work  uint64
		state tree.Stats
		rests bool
		want  bool
	}{
		{minReplayWork, tree.Stats{}, false, false},
		{minReplayWork + 1, tree.Stats{}, false, true},
		{minReplayWork + 1, big, false, false},
		{600_000, big, false, false},
		{900_000, big, false, true},
		// A few big ones cost as much.
		{900_000, tree.Stats{Znodes: 10, DataBytes: 1 << 30}, false, false},
		{3_000_000, tree.Stats{Znodes: 10, DataBytes: 1 << 30}, false, true},
		{minIdleReplayWork, tree.Stats{}, true, false},
		{minIdleReplayWork + 1, tree.Stats{}, true, true},
		{80_000, big, true, false},
		{110_000, big, true, true},
	} {
		if got := worthSnapshot(
			replayCost{work: row.work}, row.state, "m1", row.rests,
		); got != row.want {
			t.Errorf("work %d, %+v, rests %v: %v", row.work, row.state, row.rests, got)
		}
	}
}

// Few entries with many ops bring a snapshot, from which the next start goes on.
func TestALongReplayBringsASnapshot(t *testing.T) {
	onDisks(t, 1, func(c *Config) {
		c.tune = func(rc *raft.Config) {
			rc.SnapshotInterval, rc.SnapshotThreshold, rc.TrailingLogs = time.Hour, 1<<40, 8192
		}
	}, func(t *testing.T, c *faultCluster) {
		m := c.members[0]
		m.write(t, "/x")
		const each = 5000
		for range minReplayWork/each + 1 {
			if n := m.now().Figures().Snapshot.Count; n != 0 {
				t.Fatalf("%d snapshots already", n)
			}
			txn := tiers.Txn{Ops: make([]tiers.Op, each)}
			for i := range txn.Ops {
				txn.Ops[i] = tiers.Op{
					Kind: tiers.OpSetData, Path: "/x", Data: []byte(fmt.Sprint(i)),
					Version: tiers.AnyVersion,
				}
			}
			if _, err := m.now().Submit(t.Context(), txn).Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		until(
			t, "a snapshot is taken", time.Second,
			func() bool { return m.now().Figures().Snapshot.Count == 1 },
		)
		if left := m.now().snapshotter.unsaved.sinceSnapshot(); left.work > 10*entryWork {
			t.Errorf("after it a start would still apply %+v", left)
		}
		<-time.After(time.Minute) // of the bubble's clock
		if n := m.now().Figures().Snapshot.Count; n != 1 {
			t.Errorf("%d snapshots, and nothing was written", n)
		}
	})
}

// What a bulk load has left is saved when nobody writes any more, and not while somebody does.
func TestAtRestASnapshotIsTaken(t *testing.T) {
	onDisks(t, 1, func(c *Config) {
		c.tune = func(rc *raft.Config) {
			rc.SnapshotInterval, rc.SnapshotThreshold, rc.TrailingLogs = time.Hour, 1<<40, 8192
		}
	}, func(t *testing.T, c *faultCluster) {
		m := c.members[0]
		m.write(t, "/x")
		load := func(ops int) {
			txn := tiers.Txn{Ops: make([]tiers.Op, ops)}
			for i := range txn.Ops {
				txn.Ops[i] = tiers.Op{Kind: tiers.OpSetData, Path: "/x", Version: tiers.AnyVersion}
			}
			if _, err := m.now().Submit(t.Context(), txn).Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for range 90 {
			load(300)
			<-time.After(idlePeriod / 2) // of the bubble's clock
		}
		if n := m.now().Figures().Snapshot.Count; n != 0 {
			t.Errorf("%d snapshots while somebody writes", n)
		}
		until(
			t, "a snapshot is taken", 4*idlePeriod,
			func() bool { return m.now().Figures().Snapshot.Count == 1 },
		)
		load(300)
		<-time.After(time.Minute)
		if n := m.now().Figures().Snapshot.Count; n != 1 {
			t.Errorf("%d snapshots, and next to nothing was written", n)
		}
	})
}

// A member that is alone does not wait for anybody when it starts, and applies again what no
// snapshot has.
func TestStartAlone(t *testing.T) {
	onDisks(t, 1, nil, func(t *testing.T, c *faultCluster) {
		m := c.members[0]
		for i := range 100 {
			m.write(t, fmt.Sprintf("/n%d", i))
		}
		c.Kill(m.name, simdisk.TailKept)
		if err := c.Start(m.name); err != nil {
			t.Fatal(err)
		}
		until(t, "it starts", time.Minute, func() bool { return m.now() != nil })
		began := time.Now()
		m.write(t, "/again")
		if took, beat := time.Since(began), m.now().cfg.Heartbeat; took > beat/2 {
			t.Errorf("the first write took %v, with a heartbeat of %v", took, beat)
		}
		if n := len(m.children(t)); n != 101 {
			t.Errorf("%d znodes", n)
		}
	})
}
