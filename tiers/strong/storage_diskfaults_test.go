package strong

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// runWithSimDisks runs f on a formed cluster of members with simulated disks, on fake time.
func runWithSimDisks(t *testing.T, size int, tune func(*Config), f func(t *testing.T, c *faultCluster)) {
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, size, tune)
		defer c.stop()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := c.form(ctx); err != nil {
			t.Fatal(err)
		}
		f(t, c)
	})
}

// write creates path at a member and returns how long that took.
func (m *faultMember) write(t *testing.T, path string) time.Duration {
	t.Helper()
	begun := time.Now()
	if _, err := tiers.Do(
		t.Context(), m.currentTier(), tiers.Txn{Ops: []tiers.Op{create(path, "x", tiers.Persistent)}},
	); err != nil {
		t.Fatalf("create %s at %s: %v", path, m.name, err)
	}
	return time.Since(begun)
}

// children returns the children of /, except for zookeeper.
func (m *faultMember) children(t *testing.T) (names []string) {
	t.Helper()
	v, err := m.currentTier().Read(t.Context(), tiers.Query{Path: "/", Want: tiers.WantChildren})
	if err != nil {
		t.Fatalf("read at %s: %v", m.name, err)
	}
	for _, name := range v.Children {
		if name != "zookeeper" {
			names = append(names, name)
		}
	}
	return names
}

// until waits for a condition.
func until(t *testing.T, goal string, limit time.Duration, is func() bool) {
	t.Helper()
	polltest.Until(t, goal, time.Millisecond, limit, is)
}

func (c *faultCluster) awaitLeader(t *testing.T) *faultMember {
	t.Helper()
	until(t, "a leader", time.Minute, func() bool { return c.Leader() != "" })
	return c.member(c.Leader())
}

func (c *faultCluster) others(than *faultMember) (ms []*faultMember) {
	for _, m := range c.members {
		if m != than {
			ms = append(ms, m)
		}
	}
	return ms
}

func TestLeaderWithStalledDiskIsReplaced(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			runWithSimDisks(t, size, nil, func(t *testing.T, c *faultCluster) {
				old := c.awaitLeader(t)
				writer := c.others(old)[0]
				writer.write(t, "/before")
				electionTimeout := old.currentTier().cfg.raft().ElectionTimeout

				old.disk.Set(simdisk.Faults{Stall: true})
				pending := old.currentTier().Submit(
					t.Context(),
					tiers.Txn{Ops: []tiers.Op{create("/at-stalled-leader", "x", tiers.Persistent)}},
				)
				took := writer.write(t, "/after")
				if took > 2*electionTimeout {
					t.Errorf(
						"a write took %v after the leader's disk began to hang; want at most %v",
						took, 2*electionTimeout,
					)
				}
				t.Logf("a write took %v", took)
				next := c.awaitLeader(t)
				if next == old {
					t.Fatal("the member with the stalled disk is the leader, want another one")
				}
				if s := old.currentTier().Status(); !strings.Contains(
					s.Disk, "a write to the log has been stalled for",
				) {
					t.Errorf("disk status = %q, want a report of the stalled write", s.Disk)
				}
				for i := range 100 { // more entries than the stalled member can buffer
					writer.write(t, fmt.Sprintf("/n%d", i))
				}
				<-time.After(20 * time.Second)
				if now := c.awaitLeader(t); now != next {
					t.Errorf("leader = %s, want %s", now.name, next.name)
				}

				old.disk.Set(simdisk.Faults{})
				until(t, "the old leader follows", 5*time.Second, func() bool {
					s := old.currentTier().Status()
					return s.State == "Follower" && s.Leader == next.name && s.Disk == "" &&
						s.Zxid == next.currentTier().Status().Zxid
				})
				if r, err := pending.Wait(t.Context()); err == nil && r.Zxid == 0 {
					t.Error("the write at the stalled member succeeded with zxid 0, want a nonzero zxid")
				}
				if n := len(old.children(t)); n != 103 {
					t.Errorf("%d znodes, want 103: each write once", n)
				}
			})
		})
	}
}

// No other member can replace the only voter, so its writes wait for the disk.
func TestOnlyVoterWaitsForStalledDisk(t *testing.T) {
	runWithSimDisks(t, 1, nil, func(t *testing.T, c *faultCluster) {
		m := c.awaitLeader(t)
		m.write(t, "/before")
		term := m.currentTier().Status().Term
		m.disk.Set(simdisk.Faults{Stall: true})
		time.AfterFunc(3*time.Second, func() { m.disk.Set(simdisk.Faults{}) })
		if took := m.write(t, "/meanwhile"); took < 3*time.Second || took > 3100*time.Millisecond {
			t.Errorf("write during a 3s disk stall took %v, want 3s to 3.1s", took)
		}
		if now := m.currentTier().Status().Term; now != term {
			t.Errorf("term = %d, want %d", now, term)
		}
	})
}

func TestFollowerWithStalledDiskDoesNotDisruptCluster(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		hung, third := c.others(leader)[0], c.others(leader)[1]
		term := leader.currentTier().Status().Term
		hung.disk.Set(simdisk.Faults{Stall: true})
		for i := range 50 {
			if took := third.write(t, fmt.Sprintf("/a%d", i)); took > 50*time.Millisecond {
				t.Errorf("write took %v, want at most 50ms", took)
			}
			<-time.After(100 * time.Millisecond)
		}
		if s := hung.currentTier().Status(); s.Disk == "" {
			t.Error("disk status is empty, want a report of the stall")
		}
		if now := leader.currentTier().Status(); now.Term != term || now.State != "Leader" {
			t.Errorf("the leader is %s in term %d, want Leader in term %d",
				now.State, now.Term, term)
		}
		// The stalled member has the shortest log, and must not campaign even on request.
		if _, err := hung.currentTier().elections.handleCampaign(t.Context(),
			make([]byte, 8)); err == nil {
			t.Error("handleCampaign with a stalled disk succeeded, want an error")
		}
		hung.disk.Set(simdisk.Faults{})
		until(t, "the follower catches up", 2*time.Second, func() bool {
			s := hung.currentTier().Status()
			return s.Disk == "" && s.Zxid == leader.currentTier().Status().Zxid
		})
		if now := leader.currentTier().Status(); now.Term != term {
			t.Errorf("term after the follower recovered = %d, want %d", now.Term, term)
		}
	})
}

func TestCloseReturnsDespiteStalledDisk(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		for _, m := range []*faultMember{c.awaitLeader(t), c.others(c.awaitLeader(t))[0]} {
			m.disk.Set(simdisk.Faults{Stall: true})
			m.currentTier().Submit(
				t.Context(), tiers.Txn{Ops: []tiers.Op{create("/"+m.name, "x", tiers.Persistent)}},
			)
			<-time.After(200 * time.Millisecond)
		}
		for _, m := range c.members {
			begun := time.Now()
			c.net.Down(m.ip)
			err := m.currentTier().Close()
			if took := time.Since(begun); took > 8*time.Second {
				t.Errorf("Close of %s took %v (error: %v), want at most 8s", m.name, took, err)
			}
		}
	})
}

func TestWritesSurviveLeaderDiskErrors(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		for i := range 20 {
			old := c.awaitLeader(t)
			old.disk.Set(simdisk.Faults{FailWrites: 1})
			for _, m := range c.members {
				if took := m.write(t, fmt.Sprintf("/%s-%d", m.name, i)); took > time.Second {
					t.Errorf("write at %s took %v, want at most 1s", m.name, took)
				}
			}
			for _, m := range c.members {
				if n := len(m.children(t)); n != 3*(i+1) {
					t.Errorf("round %d: %d znodes at %s, want %d", i, n, m.name, 3*(i+1))
				}
			}
		}
	})
}
