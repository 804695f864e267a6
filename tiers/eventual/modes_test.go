package eventual

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A container is deleted once it has lost its last child, and a TTL znode once its data is older
// than the TTL. This holds when the responsible member is down and after a full restart.
func TestContainersAndTTLZnodesAreReaped(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, disks)
		a, b := c.members[0], c.members[1]
		ttl := create("/services/ttl", tiers.PersistentTTL)
		ttl.TTL = 10 * time.Minute
		b.do(t, 0, ttl)
		for _, name := range []string{"used", "unused", "full"} {
			b.do(t, 0, create("/services/"+name, tiers.Container))
		}
		b.do(t, 0, create("/services/used/e", tiers.Persistent))
		b.do(t, 0, create("/services/full/e", tiers.Persistent))
		c.until("the znodes reach all members", func() bool {
			return len(c.membersWith("/services/full/e")) == 3
		})
		<-time.After(8 * time.Minute)
		b.do(t, 0, set("/services/ttl", "new"))
		<-time.After(time.Second)
		c.stop(a)
		c.restart()
		if h := c.membersWith("/services/used"); len(h) != 3 {
			t.Errorf("non-empty container exists on %v, want all members", h)
		}
		b.do(t, 0, remove("/services/used/e"))
		c.stop(a)
		<-time.After(8 * time.Minute)
		if h := c.membersWith("/services/used"); len(h) != 0 {
			t.Errorf("empty container exists on %v, want no member", h)
		}
		if h := c.membersWith("/services/ttl"); len(h) != 2 {
			t.Errorf("unexpired TTL znode exists on %v, want both running members", h)
		}
		<-time.After(5 * time.Minute)
		if h := c.membersWith("/services/ttl"); len(h) != 0 {
			t.Errorf("expired TTL znode exists on %v, want no member", h)
		}
		if len(c.membersWith("/services/unused")) != 2 || len(c.membersWith("/services/full")) != 2 {
			t.Error("an unused or non-empty container was deleted")
		}
	})
}

// ACLs are enforced on other members, attached to events, and kept across restarts.
func TestACLsAreReplicatedAndPersisted(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, disks)
		a, b := c.members[0], c.members[1]
		bob := []tiers.Identity{{Scheme: "digest", ID: "bob:x"}}
		acl := []tiers.ACL{{Perms: tiers.PermAll, Who: bob[0]}}
		op := create("/services/secret", tiers.Persistent)
		op.ACL = acl
		events := make(chan tiers.Event, 10)
		if err := b.tier.AddWatch(op.Path, tiers.ScopePersistent, watcher(events)); err != nil {
			t.Fatal(err)
		}
		a.do(t, 0, op)
		read := func(caller []tiers.Identity) error {
			_, err := b.tier.Read(t.Context(),
				tiers.Query{Path: op.Path, Want: tiers.WantData, Caller: caller})
			return err
		}
		for _, phase := range []string{"at first", "after a restart"} {
			c.until("m2 has the znode "+phase, func() bool { return read(bob) == nil })
			if err := read(nil); !errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("%s: anonymous Read() = %v, want ErrNoAuth", phase, err)
			}
			c.restart()
		}
		if e := <-events; len(e.ACL) != 1 || e.ACL[0] != acl[0] {
			t.Errorf("event ACL = %v, want %v", e.ACL, acl)
		}
	})
}

// Servers filter events by their ACL, so an open one would disclose the znode's name.
func TestDeletionEventCarriesLastACL(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, disks)
		op := create("/services/secret", tiers.Persistent)
		op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "bob:x"}}}
		events := make(chan tiers.Event, 10)
		for _, m := range c.members {
			if err := m.tier.AddWatch(op.Path, tiers.ScopePersistent, watcher(events)); err != nil {
				t.Fatal(err)
			}
		}
		remove := tiers.Op{Kind: tiers.OpDelete, Path: op.Path, Version: tiers.AnyVersion}
		for _, write := range []tiers.Op{op, remove} {
			c.members[0].do(t, 0, write)
			for range c.members {
				if e := <-events; len(e.ACL) != 1 || e.ACL[0] != op.ACL[0] {
					t.Errorf("ACL of %v = %v, want %v", e.Type, e.ACL, op.ACL)
				}
			}
		}
	})
}

func TestSequenceContinuesUnderRecreatedParent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withMemberNumbers)
		m := c.members[0]
		next := func() string {
			t.Helper()
			txn := tiers.Txn{Ops: []tiers.Op{create("/services/q/n-", tiers.PersistentSequential)}}
			r, err := tiers.Do(t.Context(), m.tier, txn)
			if err != nil {
				t.Fatal(err)
			}
			return strings.TrimPrefix(r.Results[0].Path, "/services/q/n-")
		}
		m.do(t, 0, create("/services/q", tiers.Persistent))
		next()
		next()
		for i := range 2 {
			m.do(t, 0, remove(fmt.Sprintf("/services/q/n-%010d", i*numberSpan+1)))
		}
		m.do(t, 0, remove("/services/q"))
		m.do(t, 0, create("/services/q", tiers.Persistent))
		if got, want := next(), "0000002001"; got != want {
			t.Errorf("first number under the recreated parent = %s, want %s", got, want)
		}
	})
}
