package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// validSnapshots returns the number of valid snapshots that the member has, and the total.
func (m *faultMember) validSnapshots(t *testing.T) (good, all int) {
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

// restartBehindCorruptSnapshot stops late, advances the leader beyond it, corrupts the snapshot
// that late will need, and restarts late.
func restartBehindCorruptSnapshot(t *testing.T, c *faultCluster, late, leader *faultMember) {
	t.Helper()
	for i := range 30 {
		leader.write(t, fmt.Sprintf("/a%d", i))
	}
	until(t, "the late member has a snapshot", time.Minute, func() bool {
		_ = late.currentTier().raft.Snapshot().Error() // fails during a membership change
		_, all := late.validSnapshots(t)
		return all > 0
	})
	c.Kill(late.name, simdisk.TailKept)
	for i := range 30 {
		leader.write(t, fmt.Sprintf("/b%d", i))
	}
	if err := leader.currentTier().raft.Snapshot().Error(); err != nil {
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

// leaderAndFollower returns the leader and one follower.
func (c *faultCluster) leaderAndFollower() (leader, other *faultMember) {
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

// A leader does not send a corrupt snapshot, and takes a new one instead.
func TestLeaderReplacesCorruptSnapshotBeforeSending(t *testing.T) {
	runWithSimDisks(t, 3, onlySnapshots, func(t *testing.T, c *faultCluster) {
		leader, late := c.leaderAndFollower()
		restartBehindCorruptSnapshot(t, c, late, leader)
		until(
			t, "the restarted member catches up", time.Minute,
			func() bool { return late.currentTier().tree.Stats().Znodes == 64 },
		)
		for _, m := range c.members {
			if good, all := m.validSnapshots(t); good != all {
				t.Errorf("%s has %d snapshots and %d are valid, want all valid", m.name, all, good)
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
