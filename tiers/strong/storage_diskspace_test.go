package strong

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// fakeFreeSpace simulates the free space on each member's disk.
type fakeFreeSpace struct {
	mu   sync.Mutex
	used map[string]uint64 // bytes, by member
}

const total = 10 << 30

func newFakeFreeSpace() *fakeFreeSpace { return &fakeFreeSpace{used: make(map[string]uint64)} }

func (r *fakeFreeSpace) set(free uint64, names ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		r.used[name] = total - free
	}
}

func (r *fakeFreeSpace) tune(c *Config) {
	name := c.Name
	c.Space = func() (uint64, uint64, error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		return total - r.used[name], total, nil
	}
}

func (m *faultMember) try(t *testing.T, ops ...tiers.Op) error {
	_, err := tiers.Do(t.Context(), m.currentTier(), tiers.Txn{Ops: ops})
	return err
}

func TestWritesAreRejectedIfMajorityIsLowOnSpace(t *testing.T) {
	t.Parallel()
	r := newFakeFreeSpace()
	runWithSimDisks(t, 3, r.tune, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		for i := range 3 {
			leader.write(t, fmt.Sprintf("/old%d", i))
		}
		for _, full := range [][]*faultMember{c.members, c.others(leader)} {
			for _, m := range full {
				r.set(60<<20, m.name)
			}
			for _, m := range c.members {
				until(
					t, m.name+" refuses", time.Second,
					func() bool { return m.try(t, set("/old2", "new")) != nil },
				)
				err := m.try(t, create("/new", "x", tiers.Persistent))
				if !errors.Is(err, tiers.ErrNoSpace) || !errors.Is(err, tiers.ErrUnavailable) ||
					errors.Is(err, tiers.ErrUnknownOutcome) {
					t.Errorf("create at %s = %v, want ErrNoSpace", m.name, err)
				}
				for _, want := range []string{
					full[0].name + " has 60 MiB free, with a reserve", "free disk space",
				} {
					if !strings.Contains(err.Error(), want) {
						t.Errorf("error = %q, want it to contain %q", err, want)
					}
				}
				if n := len(m.children(t)); n < 1 {
					t.Errorf("tree has %d znodes, want at least 1", n)
				}
			}
			if s := full[0].currentTier().Status(); !strings.Contains(s.Disk, "60 MiB free") {
				t.Errorf("disk status = %q, want it to report 60 MiB free", s.Disk)
			}
			<-time.After(10 * time.Second)
			if now := c.awaitLeader(t); now != leader {
				t.Errorf("leader = %s, want %s", now.name, leader.name)
			}
			// Deletes are accepted, because they free space.
			if err := full[0].try(
				t,
				tiers.Op{
					Kind: tiers.OpDelete, Path: "/" + full[0].children(t)[0],
					Version: tiers.AnyVersion,
				},
			); err != nil {
				t.Errorf("delete = %v, want success", err)
			}
			for _, m := range full {
				r.set(70<<20, m.name) // not enough to resume writes
			}
			<-time.After(time.Second)
			if err := leader.try(
				t, create("/new", "x", tiers.Persistent),
			); !errors.Is(err, tiers.ErrNoSpace) {
				t.Errorf("create with 70 MiB free = %v, want ErrNoSpace", err)
			}
			for _, m := range full {
				r.set(total/2, m.name)
			}
			for _, m := range c.members {
				until(
					t, m.name+" takes writes again", time.Second,
					func() bool { return m.try(t, set("/old2", "new")) == nil },
				)
			}
		}
	})
}

func TestLeaderLowOnSpaceTransfersLeadership(t *testing.T) {
	r := newFakeFreeSpace()
	runWithSimDisks(t, 3, r.tune, func(t *testing.T, c *faultCluster) {
		old := c.awaitLeader(t)
		<-time.After(5 * time.Second)
		r.set(40<<20, old.name)
		until(
			t, "another leader", 5*time.Second,
			func() bool { return c.Leader() != "" && c.Leader() != old.name },
		)
		for i := range 20 {
			for _, m := range c.members {
				if took := m.write(t, fmt.Sprintf("/%s-%d", m.name, i)); took > time.Second {
					t.Errorf("write at %s took %v, want at most 1s", m.name, took)
				}
			}
			<-time.After(500 * time.Millisecond)
			if c.Leader() == old.name {
				t.Fatal("the member that is low on space became the leader again")
			}
		}
	})
}

// When all disks are completely full, reads continue, and writes resume once there is free space.
func TestReadsContinueWhenAllDisksAreFull(t *testing.T) {
	r := newFakeFreeSpace()
	runWithSimDisks(t, 3, r.tune, func(t *testing.T, c *faultCluster) {
		leader := c.awaitLeader(t)
		leader.write(t, "/old")
		for _, m := range c.members {
			m.disk.Set(simdisk.Faults{Capacity: m.disk.Used() + 1})
			r.set(1000, m.name)
		}
		for range 100 {
			for _, m := range c.members {
				if got := m.children(t); len(got) != 1 {
					t.Errorf("children at %s = %v, want [old]", m.name, got)
				}
			}
			<-time.After(300 * time.Millisecond)
		}
		for _, m := range c.members {
			if err := m.try(
				t, create("/"+m.name, "x", tiers.Persistent),
			); !errors.Is(err, tiers.ErrNoSpace) {
				t.Errorf("create at %s = %v, want ErrNoSpace", m.name, err)
			}
		}
		for _, m := range c.members {
			m.disk.Set(simdisk.Faults{})
			r.set(total, m.name)
		}
		for _, m := range c.members {
			until(
				t, m.name+" takes writes again", 2*time.Second,
				func() bool { return m.try(t, set("/old", m.name)) == nil },
			)
		}
	})
}

// One member's disk fills up without a prior low-space warning.
func TestWritesContinueWhenOneDiskIsFull(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		for _, full := range c.members {
			full.disk.Set(simdisk.Faults{Capacity: full.disk.Used() + 1})
			writer := c.others(full)[0]
			for i := range 30 {
				limit := 300 * time.Millisecond
				if i == 0 {
					limit = 2 * time.Second
				}
				if took := writer.write(t, fmt.Sprintf("/%s-%d", full.name, i)); took > limit {
					t.Errorf("with %s full, write %d took %v, want at most %v",
						full.name, i, took, limit)
				}
				<-time.After(100 * time.Millisecond)
			}
			if c.Leader() == full.name {
				t.Error("the member with the full disk is the leader, want another one")
			}
			if s := full.currentTier().Status(); !strings.Contains(s.Disk, "no space left") {
				t.Errorf("disk status of %s = %q, want no space left", full.name, s.Disk)
			}
			full.disk.Set(simdisk.Faults{})
			until(t, full.name+" catches up", 5*time.Second, func() bool {
				return full.currentTier().Status().Disk == "" &&
					full.currentTier().Status().Zxid == writer.currentTier().Status().Zxid
			})
		}
	})
}
