//go:build integration || long

package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

func TestFollowerCatchesUpQuicklyWithoutNewWrites(t *testing.T) {
	// Every fsync takes 10 ms and every round trip 40 ms, so 64 entries at a time would take 2 s.
	const missed, limit = 2500, time.Second
	for name, outage := range map[string]func(*faultCluster, *faultMember) (end func()){
		"paused": func(c *faultCluster, m *faultMember) func() {
			c.net.Freeze(m.ip)
			return func() { c.net.Thaw(m.ip) }
		},
		"stalled disk": func(_ *faultCluster, m *faultMember) func() {
			m.disk.Set(simdisk.Faults{Stall: true})
			return func() {}
		},
		"full disk": func(_ *faultCluster, m *faultMember) func() {
			m.disk.Set(simdisk.Faults{Capacity: 1})
			return func() {}
		},
		"restarted": func(c *faultCluster, m *faultMember) func() {
			c.Kill(m.name, simdisk.TailKept)
			return func() { _ = c.Start(m.name) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithSimDisks(t, 3, withoutSnapshots, func(t *testing.T, c *faultCluster) {
				leader := c.awaitLeader(t)
				leader.write(t, "/a")
				follower := c.others(leader)[0]
				end := outage(c, follower)
				leader.writeEntries(t, "/a", missed)
				if name == "full disk" {
					<-time.After(12 * time.Second) // Raft's backoff has reached its maximum
				}
				c.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
				follower.disk.Set(simdisk.Faults{Slow: 10 * time.Millisecond})
				end()
				follower.awaitApplied(t, leader, limit)
			})
		})
	}
}

func TestWritesResumeQuicklyIfQuorumNeedsLaggingFollower(t *testing.T) {
	runWithSimDisks(t, 3, withoutSnapshots, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		leader.write(t, "/a")
		lagging, current := c.others(leader)[0], c.others(leader)[1]
		c.net.Freeze(lagging.ip)
		leader.writeEntries(t, "/a", 10_000)
		c.net.Thaw(lagging.ip)
		c.Kill(current.name, simdisk.TailKept)
		if took := leader.write(t, "/b"); took > 200*time.Millisecond {
			t.Errorf("the write took %v, want at most 200ms", took)
		}
	})
}

func TestSlowFollowerDisksCauseNoElectionOrExpiry(t *testing.T) {
	for _, slowFollowers := range []int{1, 2} {
		for _, fsync := range []time.Duration{100 * time.Millisecond, 700 * time.Millisecond,
			2 * time.Second} {
			t.Run(fmt.Sprint(slowFollowers, " with ", fsync), func(t *testing.T) {
				runWithSimDisks(t, 3, withoutSnapshots, func(t *testing.T, c *faultCluster) {
					leader := c.awaitLeader(t)
					leader.write(t, "/a")
					term := leader.currentTier().raft.CurrentTerm()
					for _, m := range c.members {
						m.keepSession(t, m.sessionID(), 4*time.Second)
					}
					for _, m := range c.others(leader)[:slowFollowers] {
						m.disk.Set(simdisk.Faults{Slow: fsync})
					}
					for end := time.Now().Add(time.Minute); time.Now().Before(end); {
						leader.currentTier().Submit(t.Context(),
							tiers.Txn{Ops: []tiers.Op{set("/a", "x")}})
						<-time.After(50 * time.Millisecond)
					}
					for _, m := range c.members {
						if got := m.currentTier().raft.CurrentTerm(); got != term {
							t.Errorf("%s is in term %d, want %d", m.name, got, term)
						}
						if _, state := leader.currentTier().Lookup(m.sessionID()); state != SessionLive {
							t.Errorf("the session at %s expired", m.name)
						}
						m.disk.Set(simdisk.Faults{})
					}
					<-time.After(fsync) // let the slow writes finish
				})
			})
		}
	}
}

// A member on a 2 MiB/s link catches up from the log or a snapshot, although the transfer outlasts
// every RPC timeout.
func TestMemberCatchesUpOverSlowLink(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		t.Run(fmt.Sprintf("snapshot=%v", snapshot), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.limitBandwidth("10.0.0.3", 2<<20)
				c.form()
				slow := c.members[2]
				c.stop(slow)
				l := c.leader("m3")
				for i := range 60 {
					l.do(
						t, 0,
						create(
							fmt.Sprintf("/n%d", i), string(make([]byte, 1<<20)), tiers.Persistent,
						),
					)
				}
				if snapshot {
					l.tier.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = 0 })
					if err := l.tier.raft.Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
				}
				begin := time.Now()
				c.start(slow)
				select {
				case <-slow.tier.applied.reached(l.tier.applied.load()):
				case <-time.After(40 * time.Second): // the transfer takes 30s
					t.Errorf("the member applied %d entries, want %d after %v",
						slow.tier.applied.load(), l.tier.applied.load(), time.Since(begin))
				}
			})
		})
	}
}
