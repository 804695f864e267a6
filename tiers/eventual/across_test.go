package eventual

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// A client changes its data in a cut and then goes on at a member across it, which has not heard of
// that. The change stays, and no member shows an earlier one in between.
func TestDataOfASessionThatMovedAcrossACut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b, x := c.members[0], c.members[1], c.members[2]
		a.do(t, id, open(time.Hour))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("all have it", func() bool { return len(c.holders("/services/e")) == 3 })
		c.net.Partition([]string{a.ip, x.ip}, []string{b.ip})
		a.do(t, id, set("/services/e", "late"))
		<-time.After(time.Second)
		b.do(t, id, open(time.Hour))
		defer b.keep(id)()
		last := a.stat(t, "/services/e")
		c.net.Heal()
		for range 6000 {
			for _, m := range []*member{a, x} {
				if s := m.stat(t, "/services/e"); s.Mzxid != last.Mzxid || s.DataLength != 4 {
					t.Fatalf("%s has %+v after %+v", m.name, s, last)
				}
			}
			<-time.After(10 * time.Millisecond)
		}
		if s := b.stat(t, "/services/e"); s.Mzxid != last.Mzxid || s.DataLength != 4 {
			t.Errorf("%s has %+v, the others %+v", b.name, s, last)
		}
	})
}

// lists has what children members have shown with which Stat: each list has one of its own.
type lists map[[2]int64]string

// look reads the children of path at all members that run.
func (l lists) look(t *testing.T, c *cluster, path string) {
	t.Helper()
	for _, m := range c.members {
		if m.tier == nil {
			continue
		}
		v, err := m.tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
		if err != nil {
			t.Fatal(err)
		}
		key, list := [2]int64{int64(v.Stat.Pzxid), int64(v.Stat.Cversion)}, strings.Join(v.Children, " ")
		if was, ok := l[key]; ok && was != list {
			t.Errorf("%s: %v is of %q, and was of %q", m.name, key, list, was)
		}
		l[key] = list
	}
}

// agree waits until all members show the same Stat.
func (c *cluster) agree(t *testing.T, path string) {
	t.Helper()
	c.until("all have the same Stat of "+path, func() bool {
		want := c.members[0].stat(t, path)
		return !slices.ContainsFunc(c.members, func(m *member) bool { return m.stat(t, path) != want })
	})
}

// Each list of children that a member shows while sessions end has a Stat of its own. In the end,
// and after a restart, the Stat is the same at all members.
func TestListsWhenSessionsEnd(t *testing.T) {
	inRegister(t, 3, func(t *testing.T, c *cluster, d *decisions) {
		a, b := c.members[0], c.members[1]
		for i, name := range []string{"e", "f", "g"} {
			s := tiers.SessionID(i + 1)
			d.set(func() { d.lives[s] = LifeLive })
			a.do(t, s, open(5*time.Second))
			a.do(t, s, create("/services/"+name, tiers.Ephemeral))
			c.until("all have it", func() bool { return len(c.holders("/services/"+name)) == 3 })
		}
		seen := make(lists)
		seen.look(t, c, "/services")
		for s := range tiers.SessionID(2) {
			d.set(func() { d.lives[s+1] = LifeEnded })
			for range 100 {
				<-time.After(10 * time.Millisecond)
				seen.look(t, c, "/services")
			}
			a.do(t, s+1, tiers.Op{Kind: tiers.OpCloseSession}) // its table hears of the end
			<-time.After(time.Second)
			seen.look(t, c, "/services")
		}
		c.stop(b)
		c.start(b)
		c.agree(t, "/services")
	})
}

// A member joins that lacks more than a message has, while others go on writing.
func TestListsOfAMemberThatJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a := c.members[0]
		c.net.SetDelay(5*time.Millisecond, 10*time.Millisecond)
		for i := range 5 {
			op := create("/services/large"+strconv.Itoa(i), tiers.Persistent)
			op.Data = make([]byte, 1<<20)
			a.do(t, 0, op)
		}
		c.members = append(c.members, &member{name: "m3", ip: "10.0.0.3"})
		c.start(c.members[2])
		for i := range 200 {
			<-time.After(5 * time.Millisecond)
			a.do(t, 0, create("/services/"+strconv.Itoa(i), tiers.Persistent))
		}
		c.agree(t, "/services")
		if s := a.stat(t, "/services"); s.Cversion != s.NumChildren {
			t.Errorf("%+v", s)
		}
	})
}

// ahead makes m's clock that much later, as if it had heard of somebody whose clock is wrong.
func (m *member) ahead(d time.Duration) {
	m.tier.view.mu.Lock()
	defer m.tier.view.mu.Unlock()
	m.tier.view.records.Tick(millisToClock(time.Now().Add(d).UnixMilli()))
}

// A crash takes the last write from a member's disk, and others have it. What that member writes
// next is something new to them, also while clocks are ahead of time.
func TestListsAfterACrash(t *testing.T) {
	disks := durable(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, disks)
		a, b := c.members[0], c.members[1]
		seen := make(lists)
		a.ahead(30 * time.Second)
		a.do(t, 0, create("/services/0", tiers.Persistent))
		<-time.After(time.Second)
		seen.look(t, c, "/services")
		journal := filepath.Join(a.tier.cfg.Dir, journalFile)
		before, err := os.ReadFile(journal)
		if err != nil {
			t.Fatal(err)
		}
		a.do(t, 0, create("/services/1", tiers.Persistent))
		a.do(t, 0, set("/services/0", "lost"))
		<-time.After(time.Second)
		seen.look(t, c, "/services")
		last := b.stat(t, "/services/0")
		c.stop(a)
		if err := os.WriteFile(journal, before, 0o600); err != nil {
			t.Fatal(err)
		}
		c.net.Partition([]string{a.ip}, []string{b.ip})
		c.start(a)
		a.do(t, 0, create("/services/2", tiers.Persistent))
		a.do(t, 0, set("/services/0", "new!"))
		seen.look(t, c, "/services")
		if s := a.stat(t, "/services/0"); s.Mzxid == last.Mzxid {
			t.Errorf("%+v is of something else than %+v", s, last)
		}
		c.net.Heal()
		c.until("all is there", func() bool { return len(c.holders("/services/2")) == 2 })
		c.agree(t, "/services")
		seen.look(t, c, "/services")
	})
}

// Two clients set one znode at two members at once, while clocks are ahead of time. Who watches it
// is told of what stays.
func TestDataThatIsSetTwiceAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		a.ahead(30 * time.Second)
		a.do(t, 0, create("/services/e", tiers.Persistent))
		c.until("all have it", func() bool { return len(c.holders("/services/e")) == 3 })
		heard := make(chan tiers.Event, 10)
		for _, m := range []*member{a, b} {
			if err := m.tier.AddWatch("/services/e", tiers.ScopePersistent, watcher(heard)); err != nil {
				t.Fatal(err)
			}
		}
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond) // neither has heard of the other
		a.do(t, 0, set("/services/e", "a"))
		b.do(t, 0, set("/services/e", "b"))
		<-time.After(time.Second)
		if len(heard) != 3 { // each its own, and one of them the other's
			t.Errorf("%d events", len(heard))
		}
		c.agree(t, "/services/e")
	})
}

// A change of a list that was undone elsewhere still counts, also after a restart.
func TestCountsAreKept(t *testing.T) {
	disks := durable(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, disks)
		a := c.members[0]
		lives := crdt.Record{Path: "/services/e", Epoch: 9, Clock: 9, Origin: crdt.Origin{Name: "x", Incarnation: 1},
			Seq: 1, Session: int64(id), Whole: true, ListChange: 1}
		gone := lives
		gone.Origin.Name, gone.Epoch, gone.Deleted = "y", 8, true
		a.tier.replicator.mergeAndLearn([]*crdt.Record{&lives}, nil)
		a.tier.replicator.mergeAndLearn([]*crdt.Record{&gone}, nil)
		before := a.stat(t, "/services")
		<-time.After(time.Second)
		c.stop(a)
		c.start(a)
		if s := a.stat(t, "/services"); before.Cversion != 2 || s.Cversion != 2 || s.Pzxid != before.Pzxid {
			t.Errorf("%+v after %+v", s, before)
		}
	})
}
