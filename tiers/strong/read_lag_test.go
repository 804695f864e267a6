package strong

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// withoutSnapshots keeps the whole log, so that followers catch up from it.
func withoutSnapshots(c *Config) {
	c.tune = func(rc *raft.Config) { rc.SnapshotThreshold, rc.TrailingLogs = 1<<30, 1<<30 }
}

// writeEntries commits n writes, each in its own log entry.
func (m *faultMember) writeEntries(t *testing.T, path string, n int) {
	t.Helper()
	for range n {
		if _, err := tiers.Do(t.Context(), m.currentTier(),
			tiers.Txn{Ops: []tiers.Op{set(path, "x")}}); err != nil {
			t.Fatalf("set %s at %s: %v", path, m.name, err)
		}
	}
}

// awaitApplied waits until m has applied everything that the leader has committed so far.
func (m *faultMember) awaitApplied(t *testing.T, leader *faultMember, limit time.Duration) {
	t.Helper()
	want := leader.currentTier().raft.CommitIndex()
	until(t, fmt.Sprint(m.name, " applies entry ", want), limit, func() bool {
		return m.currentTier() != nil && m.currentTier().applied.load() >= want
	})
}

// slowSnapshotSink counts the snapshots that a member starts to store, and delays each of them.
type slowSnapshotSink struct {
	raft.SnapshotStore
	created *atomic.Int32
}

func (s slowSnapshotSink) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, configIndex uint64,
	trans raft.Transport,
) (raft.SnapshotSink, error) {
	s.created.Add(1)
	<-time.After(5 * time.Second)
	return s.SnapshotStore.Create(v, index, term, c, configIndex, trans)
}

func TestLeaderRetainsLogDuringSnapshotTransfer(t *testing.T) {
	tune := func(c *Config) {
		c.tune = func(rc *raft.Config) { rc.SnapshotThreshold, rc.TrailingLogs = 1<<30, 10 }
	}
	runWithSimDisks(t, 3, tune, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		follower := c.others(leader)[0]
		c.Kill(follower.name, simdisk.TailKept)
		leader.write(t, "/a")
		leader.writeEntries(t, "/a", 100)
		takeSnapshot(t, leader.currentTier())

		var created atomic.Int32
		follower.mu.Lock()
		follower.override = func(c *Config) {
			open := c.Stores
			c.Stores = func() (*Stores, error) {
				s, err := open()
				s.Snapshots = slowSnapshotSink{s.Snapshots, &created}
				return s, err
			}
		}
		follower.mu.Unlock()
		if err := c.Start(follower.name); err != nil {
			t.Fatal(err)
		}
		until(t, "the transfer starts", 5*time.Second, func() bool { return created.Load() > 0 })
		for range 3 {
			leader.writeEntries(t, "/a", 100)
			takeSnapshot(t, leader.currentTier())
		}
		follower.awaitApplied(t, leader, time.Minute)
		if n := created.Load(); n != 1 {
			t.Errorf("the follower received %d snapshots, want 1", n)
		}

		<-time.After(time.Second)
		leader.writeEntries(t, "/a", 1)
		takeSnapshot(t, leader.currentTier())
		first, _ := leader.currentTier().raftLog.FirstIndex()
		if n := leader.currentTier().raft.LastIndex() + 1 - first; n > 10 {
			t.Errorf("the leader keeps %d entries after the follower caught up, want 10", n)
		}
	})
}

// keepSession opens a session with an ephemeral znode at m, and renews it until the test ends.
func (m *faultMember) keepSession(t *testing.T, id tiers.SessionID, timeout time.Duration) {
	t.Helper()
	tier := m.currentTier()
	for _, op := range []tiers.Op{
		{Kind: tiers.OpOpenSession, Timeout: timeout},
		create(fmt.Sprint("/session-", id), "", tiers.Ephemeral),
	} {
		if _, err := tiers.Do(t.Context(), tier,
			tiers.Txn{Session: id, Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
	}
	m.c.starts.Go(func() {
		for {
			tier.Touch(id)
			select {
			case <-time.After(timeout / 3):
			case <-m.c.over:
				return
			}
		}
	})
}

func (m *faultMember) sessionID() tiers.SessionID {
	member, incarnation, _ := m.currentTier().Number()
	id, _ := tiers.NewSessionID(member, incarnation, 1)
	return id
}

func TestStalledFollowerLagsAndReleasesItsSessions(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		follower := c.others(leader)[0]
		tier, id := follower.currentTier(), follower.sessionID()
		follower.keepSession(t, id, 4*time.Second)
		follower.disk.Set(simdisk.Faults{Stall: true})
		leader.write(t, "/a")
		until(t, "the follower enters read-only mode", 6*time.Second, tier.ReadOnly)
		if err := tier.CatchUpErr(); err == nil || !strings.Contains(err.Error(), "lagging") {
			t.Errorf("CatchUpErr() = %v, want a report of the lag", err)
		}
		until(t, "the follower's session expires", 17*time.Second, func() bool {
			_, state := leader.currentTier().Lookup(id)
			return state == SessionEnded
		})
		follower.disk.Set(simdisk.Faults{})
		until(t, "the follower recovers", 2*time.Second, func() bool {
			return tier.CatchUpErr() == nil && !tier.ReadOnly()
		})
	})
}

// These members cannot learn of the new leader, but still reach the voters to renew sessions.
func TestFollowerWithUnhealthyDiskReleasesSessionsAfterElection(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*faultMember){
		"stalled": func(m *faultMember) { m.disk.Set(simdisk.Faults{Stall: true}) },
		"failing": func(m *faultMember) {
			m.disk.Set(simdisk.Faults{FailWrites: 1 << 30,
				FailAny: true})
		},
		"halted": func(m *faultMember) { m.currentTier().disk.Spoil(ErrCorrupt, "replace it") },
	} {
		t.Run(name, func(t *testing.T) {
			runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
				leader := c.awaitLeader(t)
				follower, next := c.others(leader)[0], c.others(leader)[1]
				id := follower.sessionID()
				follower.keepSession(t, id, 4*time.Second)
				fault(follower)
				if err := leader.currentTier().HandoverTo(t.Context(),
					[]string{next.name}); err != nil {
					t.Fatal(err)
				}
				until(t, "the follower's session expires", 25*time.Second, func() bool {
					_, state := next.currentTier().Lookup(id)
					return state == SessionEnded
				})
				if follower.currentTier().CatchUpErr() == nil {
					t.Error("CatchUpErr() = nil, want an error")
				}
			})
		})
	}
}

// A member that cannot reach a quorum must stay ready, even if it has not applied the last index
// that it learned of.
func TestQuorumLossIsNotLag(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		follower := c.others(leader)[0]
		follower.disk.Set(simdisk.Faults{Stall: true})
		leader.write(t, "/a")
		<-time.After(time.Second)
		c.net.Partition([]string{follower.ip}, []string{leader.ip, c.others(leader)[1].ip})
		follower.disk.Set(simdisk.Faults{})
		never := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); <-time.After(10 * time.Millisecond) {
				if err := follower.currentTier().CatchUpErr(); err != nil {
					t.Fatalf("CatchUpErr() = %v, want nil", err)
				}
			}
		}
		never(20 * time.Second)
		c.net.Heal()
		never(20 * time.Second)
	})
}
