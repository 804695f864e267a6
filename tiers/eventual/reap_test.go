package eventual

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func withTTL(op tiers.Op, ttl time.Duration) tiers.Op {
	op.Mode, op.TTL = tiers.PersistentTTL, ttl
	return op
}

func TestOnePassDeletesAllExpiredZnodes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const znodes = 3*reapBatch + 1
		c := newCluster(t, 2)
		for i := range znodes {
			c.members[1].do(t, 0, withTTL(create(fmt.Sprint("/services/", i), 0), time.Second))
		}
		wantChildren := func(when string, want int32) {
			t.Helper()
			for _, m := range c.members {
				if got := m.stat(t, "/services").NumChildren; got != want {
					t.Errorf("%s, %s has %d znodes, want %d", when, m.name, got, want)
				}
			}
		}
		<-time.After(40 * time.Second)
		wantChildren("before the first pass", znodes)
		<-time.After(25 * time.Second)
		wantChildren("after the first pass", 0)
	})
}

// A znode that waits for its children leaves the queue, so that idle passes do not examine it.
func TestParentsAreReapedAfterLeavingQueue(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		parents := []string{"/services/ttl", "/services/used", "/services/unused"}
		b.do(t, 0, withTTL(create(parents[0], 0), time.Second))
		b.do(t, 0, create(parents[1], tiers.Container))
		b.do(t, 0, create(parents[2], tiers.Container))
		for _, parent := range parents[:2] {
			b.do(t, 0, create(parent+"/x", tiers.Persistent))
		}
		<-time.After(65 * time.Second)
		a.tier.view.mu.Lock()
		if n := a.tier.view.reapable.Len(); n != 0 {
			t.Errorf("%d znodes are queued after a pass, want none", n)
		}
		a.tier.view.mu.Unlock()

		c.net.Partition([]string{a.ip}, []string{b.ip}) // a sees only this child's tombstone
		b.do(t, 0, create(parents[2]+"/x", tiers.Persistent))
		for _, parent := range parents {
			b.do(t, 0, remove(parent+"/x"))
		}
		c.net.Heal()
		<-time.After(time.Minute)
		for _, parent := range parents {
			if members := c.membersWith(parent); len(members) != 0 {
				t.Errorf("%s exists on %v, want no member", parent, members)
			}
		}
	})
}

// The first member deletes znodes, and stands for a release that cannot replace a TTL itself.
func TestMemberWithFixedTTLsHonorsReplacedTTL(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) {
			first := cfg.Name == "m1"
			cfg.FixedTTLs = func() bool { return first }
		})
		for _, m := range c.members {
			m.do(t, 0, withTTL(create("/services/"+m.name, 0), time.Second))
			m.do(t, 0, withTTL(set("/services/"+m.name, ""), time.Hour))
		}
		invalid := tiers.Txn{Ops: []tiers.Op{withTTL(set("/services/m2", ""), -time.Second)}}
		if _, err := tiers.Do(t.Context(), c.members[1].tier, invalid); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("setData with a negative TTL = %v, want ErrBadArguments", err)
		}
		<-time.After(65 * time.Second)
		for path, want := range map[string]int{"/services/m1": 0, "/services/m2": 2} {
			if members := c.membersWith(path); len(members) != want {
				t.Errorf("%s exists on %v, want %d members", path, members, want)
			}
		}
	})
}

// The partitioned member reaps all znodes after the last renewal, so its tombstones are the later
// records.
func TestRenewalSurvivesReapingByPartitionedMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const renewed, expired, deleted = "/services/renewed", "/services/expired", "/services/deleted"
		c := newCluster(t, 3)
		a, b, isolated := c.members[0], c.members[1], c.members[2]
		for _, path := range []string{renewed, expired, deleted} {
			a.do(t, 0, withTTL(create(path, 0), 10*time.Second))
			c.awaitEverywhere(path, true)
		}
		c.net.Partition([]string{a.ip, b.ip}, []string{isolated.ip})
		a.do(t, 0, withTTL(set(renewed, "renewed"), 10*time.Minute))
		a.do(t, 0, withTTL(set(deleted, ""), 10*time.Minute))
		a.do(t, 0, remove(deleted))
		want := a.stat(t, renewed)
		<-time.After(3 * time.Minute)
		if isolated.has(t, renewed) {
			t.Fatalf("the partitioned member has %s, want it reaped", renewed)
		}
		c.net.Heal()
		<-time.After(2 * time.Minute)
		for _, m := range c.members {
			got := m.inspect(t, renewed, tiers.WantData)
			if string(got.Data) != "renewed" || got.Stat.Mtime != want.Mtime || got.Stat.Version != want.Version {
				t.Errorf("%s has %q with %+v, want the renewal with %+v", m.name, got.Data, got.Stat, want)
			}
			if children := m.stat(t, "/services").NumChildren; children != 1 {
				t.Errorf("%s has %d znodes, want only the renewed one", m.name, children)
			}
		}
		c.awaitSameStat(t, "/services")
		<-time.After(7 * time.Minute)
		if members := c.membersWith(renewed); len(members) != 0 {
			t.Errorf("%s exists on %v after its TTL, want no member", renewed, members)
		}
	})
}

// The TTL is one second. Member a changes the znode, and b receives only the result.
func TestZnodeIsReapedOnlyWhenDue(t *testing.T) {
	for name, c := range map[string]struct {
		mode        tiers.CreateMode
		action      string
		mountParent bool
		millis      int64 // the time of the reaping, after the action
		reaped      bool
	}{
		"at the end of a renewed TTL": {mode: tiers.PersistentTTL, action: "update", millis: 1000},
		"after a renewed TTL":         {mode: tiers.PersistentTTL, action: "update", millis: 1001, reaped: true},
		"setACL is no renewal":        {mode: tiers.PersistentTTL, action: "setACL", reaped: true},
		"a child is no renewal":       {mode: tiers.PersistentTTL, action: "useChild", reaped: true},
		"parent of a mount":           {mode: tiers.PersistentTTL, action: "update", millis: 9000, mountParent: true},
		"unused container":            {mode: tiers.Container, action: "create", millis: 9000},
		"before a container is empty": {mode: tiers.Container, action: "useChild", millis: -1},
		"empty container":             {mode: tiers.Container, action: "useChild", reaped: true},
		"persistent znode":            {action: "useChild", millis: 9000},
	} {
		t.Run(name, func(t *testing.T) {
			s := newReplicaSet(t, 2, c.mode, nil)
			s.run("a create, b<a, a " + c.action)
			cutoff := s.now.UnixMilli() + c.millis
			s.run("b<a")
			for _, m := range s.replicas {
				if c.mountParent {
					m.tier.cfg.MountParents = func() []string { return []string{contestedPath} }
				}
				m.tier.reap(cutoff)
				if got := !m.has(t, contestedPath); got != c.reaped {
					t.Errorf("reaped by %s = %v, want %v", m.name, got, c.reaped)
				}
			}
		})
	}
}
