package eventual

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// shortAge replaces the day for which tombstones are retained.
const shortAge = 40 * time.Second

func withShortAge(cfg *Config) {
	cfg.TombstoneAge = shortAge
	keepTombstones(cfg)
}

// strippedCopy returns what release 0.9.0 keeps of r for its count of child list changes.
func strippedCopy(r crdt.Record) *crdt.Record {
	return &crdt.Record{Path: r.Path, Epoch: r.Epoch, Clock: r.Clock, Origin: r.Origin, Seq: r.Seq,
		Deleted: true, Whole: true, Ended: r.Owner(), Created: r.Created, Changed: r.Changed,
		ListChange: r.ListChange}
}

// The restart leaves the member no sign of its absence. If the deleting member restarts too, its
// previous run has no record left.
func TestAbsenteeLearnsOfExpiredTombstonesAfterRestart(t *testing.T) {
	for _, deleterRestarts := range []bool{false, true} {
		t.Run(fmt.Sprint("deleter restarts=", deleterRestarts), func(t *testing.T) {
			disks := withDataDirs(t)
			faketime.Test(t, func(t *testing.T) {
				const deleted, kept = "/services/deleted", "/services/kept"
				c := newCluster(t, 2, disks, withShortAge)
				a, b := c.members[0], c.members[1]
				b.do(t, 0, create(deleted, tiers.Persistent))
				b.do(t, 0, create(kept, tiers.Persistent))
				c.until("m1 has the znodes", func() bool { return a.has(t, kept) })

				c.net.Partition([]string{a.ip}, []string{b.ip})
				a.do(t, 0, remove(deleted)) // stays as a stripped record, with the next number
				if deleterRestarts {
					c.stop(a)
					c.start(a)
					a.do(t, 0, create("/services/later", tiers.Persistent))
				}
				<-time.After(2 * shortAge)
				if n := a.tier.Stats().Tombstones; n != 0 {
					t.Fatalf("m1 has %d tombstones after twice their age, want none", n)
				}

				c.stop(b)
				if err := os.Remove(filepath.Join(b.dirOf(disks), lastSyncFile)); err != nil {
					t.Fatal(err)
				}
				c.start(b)
				c.net.Heal()
				c.until("m2 has deleted the znode", func() bool { return !b.has(t, deleted) })
				if !b.has(t, kept) {
					t.Errorf("m2 lacks %s, want it kept", kept)
				}
			})
		})
	}
}

// dirOf returns the directory that an option gives to m.
func (m *member) dirOf(option func(*Config)) string {
	cfg := Config{Name: m.name}
	option(&cfg)
	return cfg.Dir
}

func TestStrippedRecordCountsButDeletesNothing(t *testing.T) {
	s := newReplicaSet(t, 2, tiers.PersistentTTL, nil)
	a, b := s.replicas[0], s.replicas[1]
	s.start(a)
	s.run("a recreate")
	created := a.record(contestedPath)
	s.receive(b, []*crdt.Record{strippedCopy(created)}, nil)
	if got := s.state(b); got != "initial" {
		t.Errorf("the znode is %q after a stripped record, want its earlier data", got)
	}
	if got := b.tier.view.records.Children("/services").Count; got != created.ListChange {
		t.Errorf("count of child list changes = %d, want %d", got, created.ListChange)
	}
	s.sync(b, a)
	if got := s.state(b); got != "a recreate" {
		t.Errorf("the znode is %q after the whole record, want its data", got)
	}
}

// Release 0.9.0 let a stripped tombstone delete a znode, and then had no reason to reconcile.
func TestJournalOfRelease090KeepsDeletionByStrippedRecord(t *testing.T) {
	live := crdt.Record{Path: "/a", Clock: 5, Origin: remoteOrigin, Seq: 1, Whole: true, Mtime: 1}
	for name, test := range map[string]struct {
		label        string
		epoch, clock uint64
		kept         bool
	}{
		"0.9.0":                      {frameUnlabeled, 0, 9, false},
		"0.9.0, an earlier lifetime": {frameUnlabeled, 1, 2, true},
		"this release":               {frameMerged, 0, 9, true},
	} {
		stripped := strippedCopy(crdt.Record{Path: "/a", Epoch: test.epoch, Clock: test.clock,
			Origin: remoteOrigin, Seq: 2, ListChange: 2})
		frame, err := appendFrame(nil,
			&message{label: test.label, records: []*crdt.Record{&live, stripped}})
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, journalFile), frame, 0o600); err != nil {
			t.Fatal(err)
		}
		for start := range 2 { // the first start compacts the journal
			m := load(t, dir)
			if got := m.Get("/a") != nil; got != test.kept {
				t.Errorf("%s: start %d has the znode = %v, want %v", name, start, got, test.kept)
			}
			if got := m.Children("/").Count; got != 2 {
				t.Errorf("%s: start %d counts %d changes, want 2", name, start, got)
			}
		}
	}
}

// usePathWithTwoOwners leaves a tombstone of the session older whose epoch exceeds that of the
// session's next znode.
func (m *member) usePathWithTwoOwners(t *testing.T, path string, older tiers.SessionID) {
	t.Helper()
	m.do(t, older, open(time.Hour))
	<-time.After(time.Second)
	m.do(t, older+1, open(time.Hour))
	for _, session := range []tiers.SessionID{older + 1, older} {
		m.do(t, session, create(path, tiers.Ephemeral))
		m.do(t, 0, remove(path))
	}
}

func TestRestartDoesNotReplayForgottenState(t *testing.T) {
	const reused, empty, path = "/services/reused", "/services/empty", "/services/reused/x"
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, disks, withShortAge)
		m := c.members[0]
		m.do(t, 0, create(reused, tiers.Persistent))
		m.usePathWithTwoOwners(t, path, id)
		m.do(t, 0, remove(reused))
		m.do(t, 0, create(empty, tiers.Persistent))
		m.do(t, 0, create(empty+"/x", tiers.Persistent))
		m.do(t, 0, remove(empty+"/x"))
		m.do(t, 0, remove(empty))
		<-time.After(2 * shortAge)
		m.do(t, 0, create(reused, tiers.Persistent))
		m.do(t, 0, create(empty, tiers.Persistent))
		m.do(t, id, create(path, tiers.Ephemeral))

		want := make(map[string]tiers.Stat)
		for _, path := range []string{"/services", reused, empty, path} {
			want[path] = m.stat(t, path)
		}
		c.stop(m)
		c.start(m)
		for path, want := range want {
			if got := m.stat(t, path); got != want {
				t.Errorf("Stat of %s after a restart = %+v, want %+v", path, got, want)
			}
		}
		if got := m.tier.Stats().Tombstones; got != 0 {
			t.Errorf("%d tombstones after a restart, want none", got)
		}
	})
}

// A crash can end the journal after any frame.
func TestJournalReportsEveryTombstoneThatItNoLongerHas(t *testing.T) {
	option, drop := dropSwitch()
	var file []byte
	var tombstone crdt.Record
	withMember(t, func(t *testing.T, m *member) {
		m.do(t, 0, create("/services/a", tiers.Persistent))
		m.do(t, 0, remove("/services/a"))
		tombstone = m.record("/services/a")
		<-time.After(dropAfter + 2*time.Second)
		drop(m)
		<-time.After(2 * flushEvery)
		synctest.Wait()
		var err error
		if file, err = os.ReadFile(m.tier.disk.path); err != nil {
			t.Fatal(err)
		}
	}, option, withDataDirs(t))

	m, j, saved := crdt.New(), new(journal), false
	for len(file) > 0 {
		p, n, err := readFrame(file)
		if err != nil {
			t.Fatal(err)
		}
		j.merge(m, p, time.Now())
		file = file[n:]
		saved = saved || m.Tombstones() == 1
		if saved && m.Tombstones() == 0 && !m.Dropped().Covers(tombstone.Origin, tombstone.Seq) {
			t.Errorf("dropped vector = %v without the tombstone, want it covered", m.Dropped())
		}
	}
	if !saved || m.Tombstones() != 0 {
		t.Errorf("the tombstone was saved = %v, and %d remain; want it saved and then removed",
			saved, m.Tombstones())
	}
}

func TestStalledJournalDropsItsQueueAndIsRewritten(t *testing.T) {
	const path, writes = "/services/a", 3 * minQueueLimit / maxBatchBytes
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		stalled, resumed := make(chan struct{}), make(chan struct{})
		c := newCluster(t, 1, disks, func(cfg *Config) {
			cfg.Space = func() (free, total uint64, err error) {
				select {
				case <-stalled:
					<-resumed
				default:
				}
				return 100 << 30, 200 << 30, nil
			}
		})
		m := c.members[0]
		close(stalled)
		<-time.After(2 * flushEvery)

		m.do(t, 0, create("/services/early", tiers.Persistent))
		m.do(t, 0, create(path, tiers.Persistent))
		op, peak := set(path, ""), uint64(0)
		for i := range writes {
			op.Data = bytes.Repeat([]byte{byte(i)}, maxBatchBytes)
			m.do(t, 0, op)
			m.tier.disk.mu.Lock()
			var size uint64
			for _, b := range m.tier.disk.queue {
				size += sizeOf(b.records)
			}
			m.tier.disk.mu.Unlock()
			peak = max(peak, size)
		}
		if limit := uint64(minQueueLimit + 2*maxBatchBytes); peak > limit {
			t.Errorf("the queue grew to %d bytes, want at most %d", peak, limit)
		}

		close(resumed)
		if err := m.tier.disk.sync(t.Context()); err != nil {
			t.Fatalf("sync = %v, want nil", err)
		}
		m.do(t, 0, create("/services/late", tiers.Persistent))
		c.stop(m)
		c.start(m)
		if !slices.Equal(m.record(path).Data, op.Data) {
			t.Errorf("%s lacks its last value after a restart", path)
		}
		for _, path := range []string{"/services/early", "/services/late"} {
			if !m.has(t, path) {
				t.Errorf("%s is missing after a restart, want it saved", path)
			}
		}
	})
}

// Members forget a tombstone at different times, so one may still have it when its path is reused.
func TestCreateSurvivesEarlierTombstoneWithInheritedEpoch(t *testing.T) {
	for _, mode := range []tiers.CreateMode{tiers.Persistent, tiers.Ephemeral} {
		for _, order := range []string{"b<a, a<b", "a<b, b<a"} {
			s := newReplicaSet(t, 2, mode, nil)
			a, b := s.replicas[0], s.replicas[1]
			s.start(a)
			first := a.record(contestedPath)
			s.run("a delete")
			s.now = s.now.Add(time.Minute)
			// As a member that reconciles would write it, for a path that had another owner.
			tombstone := &crdt.Record{Path: contestedPath, Origin: remoteOrigin, Seq: 1, Whole: true,
				Deleted: true, Ended: first.Session, Attached: first.Attached, Mtime: 1,
				Epoch: millisToClock(s.now.UnixMilli()), Clock: millisToClock(s.now.UnixMilli())}
			s.receive(b, []*crdt.Record{tombstone}, nil)
			s.run("a recreate, " + order)
			if got := s.agreedState(); got != "a recreate" {
				t.Errorf("mode %v after %s: the znode is %q, want the later create", mode, order, got)
			}
		}
	}
}

// The other member has forgotten the directory's counter, and counts from zero again.
func TestAbsenteeAgreesOnStatOfRecreatedDirectory(t *testing.T) {
	const dir = "/services/job"
	for children := range 4 {
		disks := withDataDirs(t)
		faketime.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, disks, withShortAge)
			a, b := c.members[0], c.members[1]
			a.do(t, 0, create(dir, tiers.Persistent))
			a.do(t, 0, create(dir+"/old", tiers.Persistent))
			a.do(t, 0, remove(dir+"/old"))
			<-time.After(time.Second)
			before := b.stat(t, dir).Cversion
			c.net.Partition([]string{a.ip}, []string{b.ip})
			a.do(t, 0, remove(dir))
			<-time.After(2 * shortAge)
			a.do(t, 0, create(dir, tiers.Persistent))
			for i := range children {
				a.do(t, 0, create(fmt.Sprint(dir, "/", i), tiers.Persistent))
			}

			c.net.Heal()
			<-time.After(30 * time.Second)
			want := a.stat(t, dir)
			if got := b.stat(t, dir); got != want || got.Cversion < before {
				t.Errorf("%d children: Stat at m2 = %+v, want %+v and a Cversion of at least %d",
					children, got, want, before)
			}
			c.stop(b)
			c.start(b)
			if got := b.stat(t, dir); got != want {
				t.Errorf("%d children: Stat after a restart = %+v, want %+v", children, got, want)
			}
		})
	}
}

// The member counts from zero again until it has received the counts of its previous run.
func TestMemberThatLostItsCountAgreesOnStatOfDirectory(t *testing.T) {
	for children := 1; children <= 3; children++ {
		faketime.Test(t, func(t *testing.T) {
			c := newCluster(t, 2)
			a, b := c.members[0], c.members[1]
			use := func(children int) {
				for range children {
					b.do(t, 0, create("/services/x", tiers.Persistent))
					b.do(t, 0, remove("/services/x"))
				}
			}
			use(2)
			<-time.After(time.Second)
			c.net.Partition([]string{a.ip}, []string{b.ip})
			c.stop(b)
			c.start(b)
			use(children)

			c.net.Heal()
			<-time.After(40 * time.Second)
			if got, want := b.stat(t, "/services"), a.stat(t, "/services"); got != want {
				t.Errorf("%d children: Stat at m2 = %+v, want %+v", children, got, want)
			}
		})
	}
}
