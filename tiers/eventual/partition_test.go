package eventual

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A client updates its ephemeral during a partition and then moves to the other side, which lacks
// the update. The update survives, and no member that had it reverts to older data.
func TestUpdateSurvivesSessionMoveAcrossPartition(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b, x := c.members[0], c.members[1], c.members[2]
		a.do(t, id, open(time.Hour))
		a.do(t, id, create("/services/e", tiers.Ephemeral))
		c.until("the znode reaches all members", func() bool {
			return len(c.membersWith("/services/e")) == 3
		})
		c.net.Partition([]string{a.ip, x.ip}, []string{b.ip})
		a.do(t, id, set("/services/e", "late"))
		<-time.After(time.Second)
		b.do(t, id, open(time.Hour))
		defer b.keepAlive(id)()
		last := a.stat(t, "/services/e")
		c.net.Heal()
		for range 6000 {
			for _, m := range []*member{a, x} {
				if s := m.stat(t, "/services/e"); s.Mzxid != last.Mzxid || s.DataLength != 4 {
					t.Fatalf("%s: Stat = %+v, want %+v", m.name, s, last)
				}
			}
			<-time.After(10 * time.Millisecond)
		}
		if s := b.stat(t, "/services/e"); s.Mzxid != last.Mzxid || s.DataLength != 4 {
			t.Errorf("%s: Stat = %+v, want %+v", b.name, s, last)
		}
	})
}

// childListHistory maps each observed (Pzxid, Cversion) pair to its child list.
type childListHistory map[[2]int64]string

// checkUnique reads the children of path on all running members, and fails if a (Pzxid, Cversion)
// pair was previously observed with a different list.
func (l childListHistory) checkUnique(t *testing.T, c *cluster, path string) {
	t.Helper()
	for _, m := range c.members {
		if m.tier == nil {
			continue
		}
		v, err := m.tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
		if err != nil {
			t.Fatal(err)
		}
		key, list := [2]int64{int64(v.Stat.Pzxid), int64(v.Stat.Cversion)},
			strings.Join(v.Children, " ")
		if was, ok := l[key]; ok && was != list {
			t.Errorf("%s: children at (Pzxid, Cversion) %v = %q, want %q as before",
				m.name, key, list, was)
		}
		l[key] = list
	}
}

// awaitSameStat waits until all members return the same Stat for path.
func (c *cluster) awaitSameStat(t *testing.T, path string) {
	t.Helper()
	c.until("members agree on the Stat of "+path, func() bool {
		want := c.members[0].stat(t, path)
		return !slices.ContainsFunc(c.members, func(m *member) bool { return m.stat(t, path) != want })
	})
}

// Each child list that is visible while sessions expire has a distinct Stat. All members converge
// on one Stat, even after a restart.
func TestChildListStatsAreUniqueWhileSessionsExpire(t *testing.T) {
	withRegister(t, 3, func(t *testing.T, c *cluster, d *fakeRegister) {
		a, b := c.members[0], c.members[1]
		for i, name := range []string{"e", "f", "g"} {
			s := tiers.SessionID(i + 1)
			d.set(func() { d.lives[s] = LifeLive })
			a.do(t, s, open(5*time.Second))
			a.do(t, s, create("/services/"+name, tiers.Ephemeral))
			c.until("the znode reaches all members", func() bool {
				return len(c.membersWith("/services/"+name)) == 3
			})
		}
		seen := make(childListHistory)
		seen.checkUnique(t, c, "/services")
		for s := range tiers.SessionID(2) {
			d.set(func() { d.lives[s+1] = LifeEnded })
			for range 100 {
				<-time.After(10 * time.Millisecond)
				seen.checkUnique(t, c, "/services")
			}
			a.do(t, s+1, tiers.Op{Kind: tiers.OpCloseSession}) // as the session table would
			<-time.After(time.Second)
			seen.checkUnique(t, c, "/services")
		}
		c.stop(b)
		c.start(b)
		c.awaitSameStat(t, "/services")
	})
}

// The new member needs several messages to catch up, while another member keeps writing.
func TestChildListStatConvergesOnJoiningMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
		c.awaitSameStat(t, "/services")
		if s := a.stat(t, "/services"); s.Cversion != s.NumChildren {
			t.Errorf("%+v, want Cversion equal to NumChildren", s)
		}
	})
}

// advanceClock moves m's hybrid clock d ahead, as a record from a skewed peer would.
func (m *member) advanceClock(d time.Duration) {
	m.tier.view.mu.Lock()
	defer m.tier.view.mu.Unlock()
	m.tier.view.records.Tick(millisToClock(time.Now().Add(d).UnixMilli()))
}

// A crash loses a member's last writes, which its peer has received. Its next writes must get
// different zxids, even while the hybrid clock is ahead of the wall clock.
func TestZxidsAreNotReusedAfterCrash(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, disks)
		a, b := c.members[0], c.members[1]
		seen := make(childListHistory)
		a.advanceClock(30 * time.Second)
		a.do(t, 0, create("/services/0", tiers.Persistent))
		<-time.After(time.Second)
		seen.checkUnique(t, c, "/services")
		journal := filepath.Join(a.tier.cfg.Dir, journalFile)
		before, err := os.ReadFile(journal)
		if err != nil {
			t.Fatal(err)
		}
		a.do(t, 0, create("/services/1", tiers.Persistent))
		a.do(t, 0, set("/services/0", "lost"))
		<-time.After(time.Second)
		seen.checkUnique(t, c, "/services")
		last := b.stat(t, "/services/0")
		c.stop(a)
		if err := os.WriteFile(journal, before, 0o600); err != nil {
			t.Fatal(err)
		}
		c.net.Partition([]string{a.ip}, []string{b.ip})
		c.start(a)
		a.do(t, 0, create("/services/2", tiers.Persistent))
		a.do(t, 0, set("/services/0", "new!"))
		seen.checkUnique(t, c, "/services")
		if s := a.stat(t, "/services/0"); s.Mzxid == last.Mzxid {
			t.Errorf("Stat = %+v, want an Mzxid different from that of %+v", s, last)
		}
		c.net.Heal()
		c.until("the znode reaches all members", func() bool {
			return len(c.membersWith("/services/2")) == 2
		})
		c.awaitSameStat(t, "/services")
		seen.checkUnique(t, c, "/services")
	})
}

// Two members update one znode concurrently while the hybrid clock is ahead of the wall clock. The
// watcher on the losing member is also notified of the winning update.
func TestConcurrentSetDataNotifiesWatchersOfWinner(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, b := c.members[0], c.members[1]
		a.advanceClock(30 * time.Second)
		a.do(t, 0, create("/services/e", tiers.Persistent))
		c.until("the znode reaches all members", func() bool {
			return len(c.membersWith("/services/e")) == 3
		})
		events := make(chan tiers.Event, 10)
		for _, m := range []*member{a, b} {
			if err := m.tier.AddWatch("/services/e", tiers.ScopePersistent,
				watcher(events)); err != nil {
				t.Fatal(err)
			}
		}
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond) // makes the writes concurrent
		a.do(t, 0, set("/services/e", "a"))
		b.do(t, 0, set("/services/e", "b"))
		<-time.After(time.Second)
		if len(events) != 3 { // one per local write, and one for the winner on the losing member
			t.Errorf("got %d events, want 3", len(events))
		}
		c.awaitSameStat(t, "/services/e")
	})
}

// A child list change counts toward Cversion even if its record is superseded.
func TestCversionSurvivesRestart(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, disks)
		a := c.members[0]
		lives := crdt.Record{Path: "/services/e", Epoch: 9, Clock: 9,
			Origin: crdt.Origin{Name: "x", Incarnation: 1},
			Seq:    1, Session: int64(id), Whole: true, ListChange: 1}
		tombstone := lives
		tombstone.Origin.Name, tombstone.Epoch, tombstone.Deleted = "y", 8, true
		a.tier.replicator.mergeAndLearn([]*crdt.Record{&lives}, nil)
		a.tier.replicator.mergeAndLearn([]*crdt.Record{&tombstone}, nil)
		before := a.stat(t, "/services")
		<-time.After(time.Second)
		c.stop(a)
		c.start(a)
		if s := a.stat(t, "/services"); before.Cversion != 2 || s.Cversion != 2 ||
			s.Pzxid != before.Pzxid {
			t.Errorf("Stat after restart = %+v, before = %+v; want Cversion 2 and equal Pzxid",
				s, before)
		}
	})
}
