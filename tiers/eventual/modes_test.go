package eventual

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A container goes when it has lost its last child, a TTL znode when its data is old, at all
// members; also when the member whose turn it is has gone, and after a restart of all.
func TestReaping(t *testing.T) {
	disks := durable(t)
	synctest.Test(t, func(t *testing.T) {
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
		c.until("all have all", func() bool { return len(c.holders("/services/full/e")) == 3 })
		<-time.After(8 * time.Minute)
		b.do(t, 0, set("/services/ttl", "new"))
		<-time.After(time.Second)
		c.stop(a)
		c.restart()
		if h := c.holders("/services/used"); len(h) != 3 {
			t.Errorf("a container with a child is only left at %v", h)
		}
		b.do(t, 0, remove("/services/used/e"))
		c.stop(a)
		<-time.After(8 * time.Minute)
		if h := c.holders("/services/used"); len(h) != 0 {
			t.Errorf("an empty container is left at %v", h)
		}
		if h := c.holders("/services/ttl"); len(h) != 2 {
			t.Errorf("a znode is only left at %v before its time", h)
		}
		<-time.After(5 * time.Minute)
		if h := c.holders("/services/ttl"); len(h) != 0 {
			t.Errorf("a znode is left at %v after its time", h)
		}
		if len(c.holders("/services/unused")) != 2 || len(c.holders("/services/full")) != 2 {
			t.Error("a container was ended that had not lost its last child")
		}
	})
}

// Access control lists hold at all members, also for events, and after a restart.
func TestListsSpread(t *testing.T) {
	disks := durable(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, disks)
		a, b := c.members[0], c.members[1]
		bob := []tiers.Identity{{Scheme: "digest", ID: "bob:x"}}
		list := []tiers.ACL{{Perms: tiers.PermAll, Who: bob[0]}}
		op := create("/services/secret", tiers.Persistent)
		op.ACL = list
		heard := make(chan tiers.Event, 10)
		if err := b.tier.AddWatch(op.Path, tiers.ScopePersistent, watcher(heard)); err != nil {
			t.Fatal(err)
		}
		a.do(t, 0, op)
		read := func(caller []tiers.Identity) error {
			_, err := b.tier.Read(t.Context(), tiers.Query{Path: op.Path, Want: tiers.WantData, Caller: caller})
			return err
		}
		for _, after := range []string{"at first", "after a restart"} {
			c.until("b has it "+after, func() bool { return read(bob) == nil })
			if err := read(nil); !errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("%s anybody reads it: %v", after, err)
			}
			c.restart()
		}
		if e := <-heard; len(e.ACL) != 1 || e.ACL[0] != list[0] {
			t.Errorf("the event is for %v", e.ACL)
		}
	})
}

// A parent that is created anew counts from the beginning, and the numbers do not end.
func TestSequencesGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, numbers)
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
		first := next()
		next()
		for i := range 2 {
			m.do(t, 0, remove(fmt.Sprintf("/services/q/n-%010d", i*numberSpan+1)))
		}
		m.do(t, 0, remove("/services/q"))
		m.do(t, 0, create("/services/q", tiers.Persistent))
		if got := next(); got != first {
			t.Errorf("a new parent begins with %s, not %s", got, first)
		}
		s := m.tier.writer.sequences
		m.tier.view.mu.Lock()
		s.next["/services/q"], s.reserved["/services/q"] = maxCount, maxCount+1
		m.tier.view.mu.Unlock()
		if last, again := next(), next(); last != "2147482001" || again != fmt.Sprintf("%010d", numberSpan+1) {
			t.Errorf("after the last number, %s, comes %s", last, again) // the first one is in use
		}
	})
}
