package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// whole tells how many of a member's snapshots can be read to their end, and how many it has.
func (m *faultMember) whole(t *testing.T) (good, all int) {
	t.Helper()
	_, _, snapshots := m.disk.Open()
	metas, err := snapshots.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, meta := range metas {
		_, r, err := snapshots.Open(meta.ID)
		if err != nil {
			t.Fatal(err)
		}
		if tree.Check(r) == nil {
			good++
		}
	}
	return good, len(metas)
}

// behind ends a member, lets the leader go on without it, and spoils the snapshot that it will
// need.
func behind(t *testing.T, c *faultCluster, late, leader *faultMember) {
	t.Helper()
	for i := range 30 {
		leader.write(t, fmt.Sprintf("/a%d", i))
	}
	until(t, "the late member has a snapshot", time.Minute, func() bool {
		_ = late.now().raft.Snapshot().Error() // not while a change of the members is under way
		_, all := late.whole(t)
		return all > 0
	})
	c.Kill(late.name, simdisk.TailKept)
	for i := range 30 {
		leader.write(t, fmt.Sprintf("/b%d", i))
	}
	if err := leader.now().raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	if leader.disk.Spoil(simdisk.NewestSnapshot) == nil {
		t.Fatal("the leader has no snapshot")
	}
	if err := c.Start(late.name); err != nil {
		t.Fatal(err)
	}
	c.starts.Wait()
}

// ends are the leader and another member.
func (c *faultCluster) ends() (leader, other *faultMember) {
	for _, m := range c.members {
		if m.name == c.Leader() {
			leader = m
		} else {
			other = m
		}
	}
	return leader, other
}

func onlySnapshots(c *Config) {
	tune := c.tune
	c.tune = func(rc *raft.Config) {
		tune(rc)
		rc.SnapshotInterval, rc.TrailingLogs = time.Hour, 1
	}
}

// A leader whose snapshot is damaged sends it to nobody, and takes another one.
func TestADamagedSnapshotIsNotSent(t *testing.T) {
	onDisks(t, 3, onlySnapshots, func(t *testing.T, c *faultCluster) {
		leader, late := c.ends()
		behind(t, c, late, leader)
		until(
			t, "the one that was away has caught up", time.Minute,
			func() bool { return late.now().tree.Stats().Znodes == 64 },
		)
		for _, m := range c.members {
			if good, all := m.whole(t); good != all {
				t.Errorf("%s has %d snapshots, of which %d are whole", m.name, all, good)
			}
		}
	})
}

// snapshotOften makes a member that was down for a few seconds catch up from a snapshot.
func snapshotOften(c *Config) {
	tune := c.tune
	c.tune = func(rc *raft.Config) {
		tune(rc)
		rc.SnapshotInterval, rc.SnapshotThreshold, rc.TrailingLogs = 500*ms, 30, 5
	}
}

const ms = time.Millisecond
