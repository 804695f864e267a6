package strong

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// steadyPause makes overwrites much slower than snapshots.
const steadyPause = 50 * time.Millisecond

func TestLogLeavesSpaceForNextSnapshot(t *testing.T) {
	for name, x := range map[string]struct {
		members, disk, data int
		writes              overwriting
	}{
		"quarter of the disk": {1, 30 * mib, 7 * mib, overwriting{pause: steadyPause}},
		"third of the disk":   {1, 30 * mib, 10 * mib, overwriting{pause: steadyPause}},
		"smallest disk":       {1, 18 * mib, 6 * mib, overwriting{}},
		"tiny data":           {1, 20 * mib, 0, overwriting{writers: 8}},
		"large values":        {1, 30 * mib, 10 * mib, overwriting{value: mib / 2}},
		"small values":        {1, 18 * mib, 6 * mib, overwriting{value: 500, writers: 64}},
		"burst at three":      {3, 20 * mib, 6 * mib, overwriting{writers: 8}},
	} {
		t.Run(name, func(t *testing.T) {
			runWithSmallDisks(t, x.members, int64(x.disk), func(t *testing.T, c *smallDiskCluster) {
				term := c.leader.currentTier().raft.CurrentTerm()
				c.fill(x.data)
				x.writes.total = x.disk
				c.overwrite(x.writes)
				c.expectHealthy()
				if got := c.leader.currentTier().raft.CurrentTerm(); got != term {
					t.Errorf("term = %d, want %d", got, term)
				}
			})
		})
	}
}

// The leader has plenty of space and a quorum, so nothing but the follower itself can protect it.
func TestBurstDoesNotFillSmallerFollower(t *testing.T) {
	for name, fsync := range map[string]time.Duration{"fast": 0, "slow": 30 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			runWithSmallDisks(t, 3, 1000*mib, func(t *testing.T, c *smallDiskCluster) {
				small := c.disks[c.others(c.leader)[0].name]
				small.resize(24*mib, 0)
				small.AddLatency(fsync)
				c.fill(6 * mib)
				c.overwrite(overwriting{total: 30 * mib, writers: 8})
				c.expectHealthy()
			})
		})
	}
}

// The follower's log suits its own small tree, but leaves no space for the leader's snapshot.
func TestFollowerMakesSpaceForLeadersSnapshot(t *testing.T) {
	runWithSmallDisks(t, 3, 1000*mib, func(t *testing.T, c *smallDiskCluster) {
		follower := c.others(c.leader)[0]
		c.overwrite(overwriting{total: 22 * mib})
		if err := follower.currentTier().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.Kill(follower.name, simdisk.TailKept)
		c.fill(10 * mib)
		<-time.After(time.Minute) // the leader stops retaining entries for the follower
		leader := c.leader.currentTier()
		c.leader.write(t, "/last")
		leader.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = 1 })
		if err := leader.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}

		small := c.disks[follower.name]
		small.resize(30*mib, 0)
		if free := small.free(); free >= 10*mib {
			t.Fatalf("the follower has %d MiB free, want less than the leader's snapshot", free/mib)
		}
		before := small.started.Load()
		if err := c.Start(follower.name); err != nil {
			t.Fatal(err)
		}
		c.expectHealthy()
		if n := small.started.Load() - before; n != 1 {
			t.Errorf("the follower started to store %d snapshots, want 1", n)
		}
	})
}

// A snapshot that is being sent keeps its space after it is replaced, unless it is closed.
func TestTransferOfReplacedSnapshotEndsOnlyIfSpaceIsNeeded(t *testing.T) {
	for name, x := range map[string]struct {
		data int
		want error
	}{
		"space for three snapshots": {4 * mib, nil},
		"space for two snapshots":   {10 * mib, fs.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			runWithSmallDisks(t, 1, 30*mib, func(t *testing.T, c *smallDiskCluster) {
				c.fill(x.data)
				tier := c.leader.currentTier()
				if err := tier.raft.Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
				all, err := tier.snapshotter.store.List()
				if err != nil {
					t.Fatal(err)
				}
				_, transfer, err := tier.snapshotter.store.Open(all[0].ID)
				if err != nil {
					t.Fatal(err)
				}
				defer transfer.Close()

				c.overwrite(overwriting{total: 30 * mib, pause: steadyPause})
				if _, err := io.Copy(io.Discard, transfer); !errors.Is(err, x.want) {
					t.Errorf("read the replaced snapshot = %v, want %v", err, x.want)
				}
			})
		})
	}
}

// stuckMember restarts a single member with 6 MiB of data, a log of 12 MiB more, and the given free
// space. A release that reclaimed too late leaves such a disk. It returns the number of znodes.
func stuckMember(c *smallDiskCluster, free int64) int {
	n := c.fill(6 * mib)
	c.overwrite(overwriting{total: 12 * mib})
	c.Kill(c.leader.name, simdisk.TailKept)
	d := c.disks[c.leader.name]
	d.resize(d.Used()+free, 0)
	if err := c.Start(c.leader.name); err != nil {
		c.t.Fatal(err)
	}
	return n
}

func TestRestartReclaimsSpaceIfSnapshotBarelyFits(t *testing.T) {
	runWithSmallDisks(t, 1, 1000*mib, func(t *testing.T, c *smallDiskCluster) {
		stuckMember(c, 7*mib)
		<-time.After(5 * time.Second)
		c.overwrite(overwriting{total: 10 * mib})
	})
}

func TestDiskWithoutSpaceForSnapshotRecovers(t *testing.T) {
	for name, remedy := range map[string]func(c *smallDiskCluster, znodes int){
		"deletes": func(c *smallDiskCluster, znodes int) {
			for i := range znodes * 2 / 3 {
				op := tiers.Op{Kind: tiers.OpDelete, Path: fmt.Sprint("/n", i)}
				if err := c.leader.try(c.t, op); err != nil {
					c.t.Fatalf("delete = %v, want success", err)
				}
			}
		},
		"larger disk": func(c *smallDiskCluster, _ int) {
			d := c.disks[c.leader.name]
			d.resize(d.size.Load()+4*mib, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithSmallDisks(t, 1, 1000*mib, func(t *testing.T, c *smallDiskCluster) {
				znodes := stuckMember(c, 3*mib)
				<-time.After(time.Minute)
				if err := c.leader.try(t, set("/hot", "")); !errors.Is(err, tiers.ErrNoSpace) {
					t.Fatalf("write = %v, want ErrNoSpace", err)
				}
				if n := c.disks[c.leader.name].started.Load(); n != 0 {
					t.Errorf("the member started %d snapshots that do not fit, want none", n)
				}
				remedy(c, znodes)
				c.awaitWrites()
				c.overwrite(overwriting{total: 10 * mib})
			})
		})
	}
}

// Live data may fill the disk up to the reserve, although no snapshot of it fits.
func TestGrowingDataIsNeitherThrottledNorRejectedEarly(t *testing.T) {
	runWithSmallDisks(t, 1, 30*mib, func(t *testing.T, c *smallDiskCluster) {
		begin := time.Now()
		c.fill(22 * mib)
		if took := time.Since(begin); took > 2*time.Second {
			t.Errorf("the creates took %v, want at most 2s", took)
		}
	})
}

// Names do not count in the tree's statistics, so this snapshot is much larger than they suggest.
func TestOtherFilesCauseNoRepeatedSnapshots(t *testing.T) {
	runWithSmallDisks(t, 1, 100*mib, func(t *testing.T, c *smallDiskCluster) {
		const znodes, deletes = 300, 30
		path := func(i int) string { return fmt.Sprint("/", i, strings.Repeat("n", 8<<10)) }
		for i := range znodes {
			c.leader.write(t, path(i))
		}
		if err := c.leader.currentTier().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)

		d := c.disks[c.leader.name]
		before := d.started.Load()
		for i := range deletes {
			d.resize(100*mib, 100*mib-d.Used()-smallDiskReserve*7/8)
			<-time.After(2 * time.Second)
			if err := c.leader.try(t, tiers.Op{Kind: tiers.OpDelete, Path: path(i)}); err != nil {
				t.Fatalf("delete = %v, want success", err)
			}
		}
		if n := d.started.Load() - before; n != 0 {
			t.Errorf("the member took %d snapshots that free almost nothing, want none", n)
		}
	})
}

func TestSnapshotsOnCrowdedDiskAreProportionalToWrites(t *testing.T) {
	runWithSmallDisks(t, 1, 100*mib, func(t *testing.T, c *smallDiskCluster) {
		const data, written = 8 * mib, 10 * mib
		c.fill(data)
		d := c.disks[c.leader.name]
		d.resize(100*mib, 100*mib-2*data-smallDiskReserve)
		c.overwrite(overwriting{total: written, pause: steadyPause})
		<-time.After(time.Minute)
		if got, limit := d.started.Load(), int64(written/(data/8+smallDiskReserve/4)+1); got > limit {
			t.Errorf("the member took %d snapshots, want at most %d", got, limit)
		}
	})
}

func TestSnapshotThatTurnsOutTooLargeIsRetriedRarely(t *testing.T) {
	runWithSmallDisks(t, 1, 1000*mib, func(t *testing.T, c *smallDiskCluster) {
		for i := range 600 { // the statistics omit these 4.7 MiB
			c.leader.write(t, fmt.Sprint("/", i, strings.Repeat("n", 8<<10)))
		}
		d := c.disks[c.leader.name]
		d.resize(d.Used()+3*mib, 0)
		<-time.After(time.Minute)
		if got := d.started.Load(); got < 2 || got > 30 {
			t.Errorf("the member started %d snapshots in a minute, want 2 to 30", got)
		}
		if d.lowest.Load() == 0 {
			t.Error("a snapshot filled the disk, want it aborted before that")
		}
		if err := c.leader.try(t, set("/hot", "")); !errors.Is(err, tiers.ErrNoSpace) {
			t.Errorf("write = %v, want ErrNoSpace", err)
		}
	})
}

// No snapshot can be taken during a restore, so writes must stop while it still fits.
func TestPostponedSnapshotKeepsItsSpace(t *testing.T) {
	runWithSmallDisks(t, 1, 30*mib, func(t *testing.T, c *smallDiskCluster) {
		c.fill(8 * mib)
		tier := c.leader.currentTier()
		r := bytes.NewReader(backupOf(t, tier))
		if _, err := readBackupHeader(r); err != nil {
			t.Fatal(err)
		}
		for piece, err := range tree.Pieces(r) {
			if err == nil {
				err = tier.restores.sendStep(t.Context(), &tree.Stage{Data: piece}, waitForAll)
			}
			if err != nil {
				t.Fatal(err)
			}
			break
		}

		if err := c.tryOverwrite(overwriting{total: 30 * mib}); !errors.Is(err, tiers.ErrNoSpace) {
			t.Errorf("overwrite without snapshots = %v, want ErrNoSpace", err)
		}
		<-time.After(discardedWithin)
		c.awaitWrites()
		c.overwrite(overwriting{total: 10 * mib})
	})
}

func TestSessionResumesAndClosesWhileWritesAreRejected(t *testing.T) {
	space := newFakeFreeSpace()
	runWithSimDisks(t, 3, space.tune, func(t *testing.T, c *faultCluster) {
		first, second := c.members[0], c.members[1]
		do := func(m *faultMember, id tiers.SessionID, kind tiers.OpKind) error {
			op := tiers.Op{Kind: kind, Timeout: time.Minute}
			_, err := tiers.Do(t.Context(), m.currentTier(), tiers.Txn{Session: id, Ops: []tiers.Op{op}})
			return err
		}
		id := first.sessionID()
		if err := do(first, id, tiers.OpOpenSession); err != nil {
			t.Fatal(err)
		}
		space.set(30*mib, c.Members()...)
		<-time.After(5 * time.Second)

		if err := do(second, second.sessionID(), tiers.OpOpenSession); !errors.Is(err, tiers.ErrNoSpace) {
			t.Errorf("open a new session = %v, want ErrNoSpace", err)
		}
		if err := do(second, id, tiers.OpOpenSession); err != nil {
			t.Errorf("resume a session at another member = %v, want success", err)
		}
		if err := do(second, id, tiers.OpCloseSession); err != nil {
			t.Errorf("close the session = %v, want success", err)
		}
	})
}
