package strong

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// stallBackup starts a backup whose client reads nothing until finish is called. finish returns the
// result of the backup.
func stallBackup(t *testing.T, m *faultMember) (finish func() error) {
	r, w := io.Pipe()
	t.Cleanup(func() { r.Close() })
	tier := m.currentTier()
	go func() {
		_, err := tier.Backup(t.Context(), w, "c", nil)
		w.CloseWithError(err)
	}()
	<-time.After(time.Second)
	return func() error {
		_, err := io.Copy(io.Discard, r)
		return err
	}
}

// expectFailover kills the first leader, and checks that survivor soon accepts a write.
func (c *smallDiskCluster) expectFailover(survivor *faultMember) {
	c.t.Helper()
	c.Kill(c.leader.name, simdisk.TailKept)
	begin := time.Now()
	until(c.t, "a write succeeds", time.Minute, func() bool {
		return survivor.try(c.t, set("/hot", "")) == nil
	})
	if took := time.Since(begin); took > 3*time.Second {
		c.t.Errorf("the failover took %v, want at most 3s", took)
	}
}

func TestSlowBackupAtCrowdedFollowerDoesNotDelayFailover(t *testing.T) {
	runWithSmallDisks(t, 3, 1000*mib, func(t *testing.T, c *smallDiskCluster) {
		followers := c.others(c.leader)
		c.fill(8 * mib)
		c.disks[followers[0].name].resize(30*mib, 0)
		stallBackup(t, followers[0])
		c.overwrite(overwriting{total: 30 * mib, pause: steadyPause / 5})
		c.expectFailover(followers[1])

		<-time.After(5 * time.Second) // the new leader receives the follower's free space
		if err := followers[1].try(t, set("/hot", "")); err != nil {
			t.Errorf("write after the failover = %v, want success", err)
		}
	})
}

func TestSlowBackupFailsOnlyIfLogNeedsItsSpace(t *testing.T) {
	for name, x := range map[string]struct {
		written int
		want    error
	}{
		"crowded":     {8 * mib, nil},
		"no headroom": {30 * mib, tiers.ErrNoSpace},
	} {
		t.Run(name, func(t *testing.T) {
			runWithSmallDisks(t, 1, 30*mib, func(t *testing.T, c *smallDiskCluster) {
				c.fill(8 * mib)
				finish := stallBackup(t, c.leader)
				c.overwrite(overwriting{total: x.written})
				<-time.After(time.Second)
				if err := finish(); !errors.Is(err, x.want) {
					t.Errorf("Backup = %v, want %v", err, x.want)
				}
				c.overwrite(overwriting{total: 10 * mib})
				c.expectHealthy()
			})
		})
	}
}

func TestThrottledRequestDoesNotDelayFailover(t *testing.T) {
	const size = 20 * mib // throttled for 20 s
	for name, send := range map[string]func(leader *Tier, to raft.Server, term uint64){
		"entries": func(leader *Tier, to raft.Server, term uint64) {
			leader.transport.SendOnce(to, &raft.AppendEntriesRequest{
				ProtocolVersion: raft.ProtocolVersionMax,
				Term:            term, PrevLogEntry: 1000, PrevLogTerm: term,
				Entries: []*raft.Log{{Index: 1001, Term: term, Data: make([]byte, size)}},
			})
		},
		"snapshot": func(leader *Tier, to raft.Server, term uint64) {
			// This fails when the leader is killed.
			_ = leader.transport.InstallSnapshot(to.ID, to.Address, &raft.InstallSnapshotRequest{
				ProtocolVersion: raft.ProtocolVersionMax,
				Term:            term, LastLogIndex: 1000, LastLogTerm: term, Size: size,
				Configuration: raft.EncodeConfiguration(leader.configuration()),
			}, new(raft.InstallSnapshotResponse), io.MultiReader())
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithSmallDisks(t, 3, 20*mib, func(t *testing.T, c *smallDiskCluster) {
				leader, followers := c.leader.currentTier(), c.others(c.leader)
				reclaimer := followers[0].currentTier().snapshotter.reclaimer
				reclaimer.writing.Store(true) // as during a long snapshot
				for _, s := range leader.configuration().Servers {
					if string(s.ID) == followers[0].name {
						go send(leader, s, leader.currentTerm())
					}
				}
				until(t, "the request is throttled", 5*time.Second, func() bool {
					return reclaimer.waiting.Load() >= size
				})
				c.expectFailover(followers[1])
			})
		})
	}
}

func TestFailingSnapshotsDoNotThrottleWrites(t *testing.T) {
	runWithSmallDisks(t, 1, 30*mib, func(t *testing.T, c *smallDiskCluster) {
		c.fill(10 * mib)
		c.disks[c.leader.name].failSnapshots.Store(true)
		begin := time.Now()
		c.overwrite(overwriting{total: 14 * mib})
		if took := time.Since(begin); took > time.Second {
			t.Errorf("the overwrites took %v, want at most 1s", took)
		}
	})
}
