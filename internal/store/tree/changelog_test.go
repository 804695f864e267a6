package tree

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

var superuser = []tiers.Identity{{Scheme: "super"}}

func logsOf(rules ...ChangeLogRule) *ChangeLogConfig {
	c := &ChangeLogConfig{Rules: rules}
	c.Room = c.Size()
	return c
}

// newLogDriver returns a tree with a change log of the given size for /a, which exists.
func newLogDriver(t *testing.T, size int64) *driver {
	d := newDriver(t)
	d.Raise(Level9)
	d.must(0, createWithPath("/a", 0))
	d.SetChangeLogs(logsOf(ChangeLogRule{Prefix: "/a", Size: size}), 0)
	return d
}

func createWithSize(path string, size int) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: make([]byte, size), ACL: tiers.OpenACL}
}

func setWithSize(path string, size int) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: make([]byte, size), Version: tiers.AnyVersion}
}

func readLogPage(tr *Tree, path string, after tiers.Zxid, caller []tiers.Identity) (*tiers.LogPage, error) {
	v, err := tr.Read(tiers.Query{Path: path, Want: tiers.WantChanges, Revision: int64(after), Caller: caller})
	return v.Changes, err
}

// readLog returns the commits of all pages after the cursor.
func readLog(tr *Tree, path string, after tiers.Zxid, caller []tiers.Identity) (all []tiers.LoggedCommit, _ error) {
	for {
		page, err := readLogPage(tr, path, after, caller)
		if err != nil {
			return nil, err
		}
		all, after = append(all, page.Commits...), page.After
		if after == tr.Zxid() {
			return all, nil
		}
	}
}

func mustReadLog(t *testing.T, tr *Tree, path string, after tiers.Zxid) []tiers.LoggedCommit {
	t.Helper()
	commits, err := readLog(tr, path, after, superuser)
	if err != nil {
		t.Fatalf("read the changes of %s after %v: %v", path, after, err)
	}
	return commits
}

func wantLogError(t *testing.T, tr *Tree, path string, after tiers.Zxid, want error) {
	t.Helper()
	if _, err := readLog(tr, path, after, superuser); !errors.Is(err, want) {
		t.Errorf("read the changes of %s after %v = %v, want %v", path, after, err, want)
	}
}

// loggedStates returns the states that a log of / without the route /b must report.
func loggedStates(tr *Tree) map[string]tiers.LoggedState {
	states := make(map[string]tiers.LoggedState)
	for path := range tr.znodes.each {
		if !tiers.AtOrBelow(path, "/b") && !tiers.AtOrBelow(path, "/zookeeper") {
			z := tr.znode(path)
			s := tiers.LoggedState{Exists: true, Data: z.data, Stat: z.stat()}
			s.Stat.NumChildren, s.Stat.Cversion = 0, 0
			states[path] = s
		}
	}
	return states
}

func differences(before, after map[string]tiers.LoggedState) (changes []tiers.LoggedChange) {
	union := maps.Clone(before)
	maps.Copy(union, after)
	for _, path := range slices.Sorted(maps.Keys(union)) {
		old, now := before[path], after[path]
		if old.Exists != now.Exists || old.Stat.Mzxid != now.Stat.Mzxid || !bytes.Equal(old.Data, now.Data) {
			changes = append(changes, tiers.LoggedChange{Path: path, Old: old, New: now})
		}
	}
	return changes
}

// One replica applies the whole log. The other is repeatedly replaced by its snapshot.
func TestChangeLogHasDifferenceOfEachCommitOnAllReplicas(t *testing.T) {
	for seed := range uint64(6) {
		w := txnGenerator{rand.New(rand.NewPCG(seed, 9))}
		replicas := []*Tree{New(), New()}
		for _, tr := range replicas {
			tr.Raise(Level9)
			tr.SetChangeLogs(logsOf(ChangeLogRule{Prefix: "/", Size: 4 << 10, Nested: []string{"/b"}}), 0)
		}
		tr := replicas[0]
		log := tr.logs.all[0]
		var want []tiers.LoggedCommit
		for n := uint64(1); n <= 1500; n++ {
			before, txn := loggedStates(tr), w.txn(4)
			for _, replica := range replicas {
				_, _ = replica.Apply(int64(n), testOrigin, n, txn) // many random transactions fail
			}
			if changes := differences(before, loggedStates(tr)); changes != nil {
				want = append(want, tiers.LoggedCommit{Zxid: tr.Zxid(), Changes: changes})
			}
			want = slices.DeleteFunc(want, func(c tiers.LoggedCommit) bool { return c.Zxid <= log.floor })
			if n%97 == 0 {
				replicas[1] = restored(t, replicas[1])
			}

			for i, replica := range replicas {
				r := changeReader{t: replica, path: "/", caller: superuser}
				got := r.readPage(replica.logs.all[0], log.floor).Commits
				if len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
					t.Fatalf("seed %d, step %d: log of replica %d = %+v, want %+v", seed, n, i, got, want)
				}
			}
			if a, b := tr.checksum(), replicas[1].checksum(); a != b || log.bytes > log.capacity {
				t.Fatalf("seed %d, step %d: checksums = %v and %v with %d bytes, want equal ones within %d",
					seed, n, a, b, log.bytes, log.capacity)
			}
		}
		if log.floor <= 1 || len(want) == 0 {
			t.Errorf("seed %d: floor = %v with %d commits, want evicted and retained ones", seed, log.floor, len(want))
		}
		if !bytes.Equal(snapshotOf(t, tr), snapshotOf(t, replicas[1])) {
			t.Errorf("seed %d: the replicas' snapshots differ", seed)
		}
	}
}

func TestChangeLogReportsExpiredSessionAsOneCommit(t *testing.T) {
	d := newLogDriver(t, 1<<20)
	opened := d.must(7, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second}).Zxid
	for _, path := range []string{"/a/z", "/a/m", "/a/b"} {
		d.must(7, createWithPath(path, tiers.Ephemeral))
	}
	cursor := d.Zxid()
	d.Expire(2000, []Expiry{{Session: 7, Since: opened}})

	var got []string
	commits := mustReadLog(t, d.Tree, "/a", cursor)
	for _, c := range commits[0].Changes {
		got = append(got, fmt.Sprintf("%s %d %v", c.Old.Data, c.Old.Stat.EphemeralOwner, c.New.Exists))
	}
	if want := []string{"/a/b 7 false", "/a/m 7 false", "/a/z 7 false"}; len(commits) != 1 || !slices.Equal(got, want) {
		t.Errorf("changes = %q in %d commits, want %q in one", got, len(commits), want)
	}
}

func TestChangeLogPagesNeverSplitCommit(t *testing.T) {
	for name, tc := range map[string]struct {
		path        string
		size, count int
	}{
		"limited by bytes":       {"/a", 100 << 10, 30},
		"limited by other paths": {"/a/none", 0, changePageScan + 300},
	} {
		t.Run(name, func(t *testing.T) {
			d := newLogDriver(t, 64<<20)
			cursor := d.Zxid()
			for i := 0; i < tc.count; i += 3 {
				path := func(j int) string { return fmt.Sprint("/a/", i+j) }
				d.must(0, createWithSize(path(0), tc.size), createWithSize(path(1), tc.size), createWithSize(path(2), tc.size))
			}
			page, err := readLogPage(d.Tree, tc.path, cursor, nil)
			if err != nil || page.After <= cursor || page.After >= d.Zxid() {
				t.Fatalf("first page = %+v, %v; want it to end between %v and %v", page, err, cursor, d.Zxid())
			}
			commits := mustReadLog(t, d.Tree, "/a", cursor)
			for i, c := range commits {
				if c.Zxid != cursor+tiers.Zxid(i+1) || len(c.Changes) != 3 {
					t.Fatalf("commit %d has zxid %v and %d changes, want the next zxid and 3", i, c.Zxid, len(c.Changes))
				}
			}
			if last := commits[len(commits)-1].Zxid; last != d.Zxid() {
				t.Errorf("last commit = %v, want %v", last, d.Zxid())
			}
		})
	}
}

func TestChangeLogKeepsOnlySizesOfHugeCommitAndLargeValue(t *testing.T) {
	d := newLogDriver(t, 64<<20)
	const count, size, largeSize = 20, 1 << 20, 77 << 20
	large := createWithPath("/a/large", 0)
	large.Data = (&manifest.Manifest{Size: largeSize}).Encode(large.Path)
	cursor := d.Zxid()
	d.must(0, large)
	deletes := []tiers.Op{{Kind: tiers.OpDelete, Path: large.Path, Version: tiers.AnyVersion}}
	for i := range count {
		path := fmt.Sprint("/a/", i)
		d.must(0, createWithSize(path, size))
		deletes = append(deletes, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
	}
	d.must(0, deletes...)

	for _, tr := range []*Tree{d.Tree, restored(t, d.Tree)} {
		commits := mustReadLog(t, tr, "/a", cursor)
		if s := commits[0].Changes[0].New; s.Data != nil || s.Stat.DataLength != largeSize {
			t.Errorf("new state of a large value = %+v, want only the size %d", s, largeSize)
		}
		if s := commits[1].Changes[0].New; len(s.Data) != size {
			t.Errorf("an ordinary commit has %d bytes of its value, want %d", len(s.Data), size)
		}
		huge := commits[len(commits)-1].Changes
		for _, c := range huge {
			want := int32(size)
			if c.Path == large.Path {
				want = largeSize
			}
			if !c.Old.Exists || c.Old.Data != nil || c.Old.Stat.DataLength != want || c.New.Exists {
				t.Errorf("change = %+v, want a deletion with only the size %d", c, want)
			}
		}
		if len(huge) != count+1 {
			t.Errorf("the huge commit has %d changes, want %d", len(huge), count+1)
		}
	}
}

func TestCommitThatDoesNotFitRaisesFloor(t *testing.T) {
	longName := strings.Repeat("n", 1<<20)
	for name, tc := range map[string]struct {
		capacity int64
		paths    []string
		size     int
	}{
		"larger than its log":      {4 << 10, []string{"/a/1", "/a/2"}, 3 << 10},
		"too large without values": {64 << 20, strings.Fields("a b c d e f g h i j k l m n o p q"), 0},
	} {
		t.Run(name, func(t *testing.T) {
			d := newLogDriver(t, tc.capacity)
			cursor := d.must(0, setWithSize("/a", 1)).Zxid
			var ops []tiers.Op
			for _, path := range tc.paths {
				if path[0] != '/' {
					path = "/a/" + path + longName
				}
				ops = append(ops, createWithSize(path, tc.size))
			}
			skipped := d.must(0, ops...).Zxid
			d.must(0, setWithSize("/a", 2))

			wantLogError(t, d.Tree, "/a", cursor, tiers.ErrCompacted)
			if commits := mustReadLog(t, d.Tree, "/a", skipped); len(commits) != 1 {
				t.Errorf("commits after the floor = %+v, want one", commits)
			}
		})
	}
}

func TestWaitingReaderIsCompactedOnlyByItsOwnPath(t *testing.T) {
	d := newLogDriver(t, 4<<10)
	d.must(0, createWithPath("/a/busy", 0))
	flood := func(path string) {
		for range 20 {
			d.must(0, setWithSize(path, 500))
		}
	}
	cursor, watcher := d.Zxid(), notify.NewSignal()
	if err := d.AddWatch("/a/idle", tiers.ScopeRecursive, watcher); err != nil {
		t.Fatal(err)
	}
	mustReadLog(t, d.Tree, "/a/idle", cursor)

	flood("/a/busy")
	d.must(0, createWithPath("/a/idle", 0), createWithPath("/a/idle/x", 0))
	if commits := mustReadLog(t, d.Tree, "/a/idle", cursor); len(commits) != 1 {
		t.Errorf("commits of the waiting reader = %+v, want one", commits)
	}
	wantLogError(t, d.Tree, "/a/unwatched", cursor, tiers.ErrCompacted)

	for _, own := range []string{"/a/idle", "/a/idle/x"} {
		cursor = d.Zxid()
		d.must(0, setWithSize(own, 1))
		flood("/a/busy")
		wantLogError(t, d.Tree, "/a/idle", cursor, tiers.ErrCompacted)
	}

	// Without the watch, the evictions of the path were not tracked.
	cursor = d.Zxid()
	d.Hub().Remove("/a/idle", tiers.ScopeRecursive, watcher)
	d.must(0, setWithSize("/a/idle", 1))
	flood("/a/busy")
	d.Hub().Add("/a/idle", tiers.ScopeRecursive, watcher)
	wantLogError(t, d.Tree, "/a/idle", cursor, tiers.ErrCompacted)

	// Neither were those at the member that has sent a snapshot.
	cursor = d.Zxid()
	leader := &driver{Tree: restored(t, d.Tree), t: t, n: d.n}
	leader.must(0, setWithSize("/a/idle", 1))
	leader.must(0, setWithSize("/a/busy", 4<<10))
	if err := d.Restore(bytes.NewReader(snapshotOf(t, leader.Tree))); err != nil {
		t.Fatal(err)
	}
	wantLogError(t, d.Tree, "/a/idle", cursor, tiers.ErrCompacted)
}

func TestChangeLogRestartsWhenZnodesCanChangeWithoutCommit(t *testing.T) {
	rule := ChangeLogRule{Prefix: "/a", Size: 1 << 20}
	reseed := func(t *testing.T, f func(int64, []byte, [16]byte) error) {
		if err := f(5000, []byte("key"), [16]byte{1}); err != nil {
			t.Fatal(err)
		}
	}
	for name, event := range map[string]func(*testing.T, *driver){
		"restore":            func(t *testing.T, d *driver) { restoreByStages(t, d.Tree, 5000, snapshotOf(t, d.Tree)) },
		"recovery":           func(t *testing.T, d *driver) { reseed(t, d.Reseed) },
		"discarded log tail": func(t *testing.T, d *driver) { reseed(t, d.Discard().Reseed) },
		"nested route": func(_ *testing.T, d *driver) {
			d.SetChangeLogs(logsOf(ChangeLogRule{Prefix: "/a", Size: rule.Size, Nested: []string{"/a/n"}}), 0)
		},
		"disabled and enabled": func(_ *testing.T, d *driver) {
			d.SetChangeLogs(logsOf(), 0)
			d.SetChangeLogs(logsOf(rule), 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newLogDriver(t, rule.Size)
			newest := d.must(0, createWithPath("/a/x", 0)).Zxid
			d.Hub().Add("/a/x", tiers.ScopeRecursive, notify.NewSignal())
			mustReadLog(t, d.Tree, "/a/x", newest)
			event(t, d)

			wantLogError(t, d.Tree, "/a/x", newest, tiers.ErrCompacted)
			cursor := d.Zxid()
			wantLogError(t, d.Tree, "/a/x", cursor-1, tiers.ErrCompacted)
			d.must(0, setWithSize("/a/x", 1))
			if commits := mustReadLog(t, d.Tree, "/a/x", cursor); len(commits) != 1 {
				t.Errorf("commits after the restart = %+v, want one", commits)
			}
		})
	}
}

func TestResizedChangeLogsContinueAndShareTheirRoom(t *testing.T) {
	d := newLogDriver(t, 1<<20)
	first := d.Zxid()
	for range 10 {
		d.must(0, setWithSize("/a", 1000))
	}
	last, footprint := d.Zxid(), d.Footprint()

	config := logsOf(ChangeLogRule{Prefix: "/a", Size: 3 << 20})
	d.SetChangeLogs(config, 0)
	if commits := mustReadLog(t, d.Tree, "/a", first); len(commits) != 10 || d.Zxid() != last {
		t.Errorf("a larger log has %d commits at zxid %v, want 10 at %v", len(commits), d.Zxid(), last)
	}

	d.SetChangeLogs(&ChangeLogConfig{Room: 8000, Rules: append(config.Rules, ChangeLogRule{Prefix: "/b", Size: 1 << 20})}, 0)
	stats := d.ChangeLogs()
	if stats[0].Capacity != 6000 || stats[1].Capacity != 2000 || stats[0].Bytes > 6000 {
		t.Errorf("ChangeLogs() = %+v, want them within 6000 and 2000 bytes", stats)
	}
	wantLogError(t, d.Tree, "/a", last-3, tiers.ErrCompacted)
	mustReadLog(t, d.Tree, "/a", last-2)
	if freed := footprint - d.Footprint(); freed < 15000 {
		t.Errorf("the eviction has freed %d bytes of the footprint, want at least 15000", freed)
	}
}

func TestChangeLogRefusesWhatItDoesNotCover(t *testing.T) {
	d := newDriver(t)
	config := logsOf(ChangeLogRule{Prefix: "/", Size: 1 << 20, Nested: []string{"/a/n"}})
	d.Raise(Level8)
	before := snapshotOf(t, d.Tree)
	d.SetChangeLogs(config, 0)
	if !bytes.Equal(snapshotOf(t, d.Tree), before) {
		t.Error("SetChangeLogs changed the snapshot below level 9")
	}

	d.Raise(Level9)
	d.SetChangeLogs(config, 0)
	for path, want := range map[string]error{
		"/a": tiers.ErrContract, "/a/n/x": tiers.ErrNoChangeLog, "/zookeeper/quota": tiers.ErrNoChangeLog,
		"a": tiers.ErrBadArguments, "/a/other": nil,
	} {
		wantLogError(t, d.Tree, path, d.Zxid(), want)
	}
	wantLogError(t, d.Tree, "/b", d.Zxid()+1, tiers.ErrCompacted)
	wantLogError(t, d.Tree, "/b", tiers.NoCursor-1, tiers.ErrBadArguments)
}

func TestChangeIsHiddenUnlessAllACLsAllowIt(t *testing.T) {
	private := []tiers.ACL{{Perms: tiers.PermAll &^ tiers.PermRead, Who: tiers.OpenACL[0].Who}}
	setACL := func(path string, acl []tiers.ACL) tiers.Op {
		return tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: acl, Version: tiers.AnyVersion}
	}
	const path = "/a/b/c/d"
	write, open := setWithSize(path, 1), setACL(path, tiers.OpenACL)
	for name, tc := range map[string]struct {
		before, commit, after []tiers.Op
		hidden                int
	}{
		"open":        {commit: []tiers.Op{write}},
		"old state":   {before: []tiers.Op{setACL(path, private)}, commit: []tiers.Op{open, write}, hidden: 1},
		"new state":   {commit: []tiers.Op{write, setACL(path, private)}, after: []tiers.Op{open}, hidden: 1},
		"current":     {commit: []tiers.Op{write}, after: []tiers.Op{setACL(path, private)}, hidden: 1},
		"parent":      {commit: []tiers.Op{write}, after: []tiers.Op{setACL("/a/b/c", private)}, hidden: 1},
		"grandparent": {commit: []tiers.Op{write}, after: []tiers.Op{setACL("/a/b", private)}, hidden: 1},
		"above path":  {commit: []tiers.Op{write}, after: []tiers.Op{setACL("/", private)}},
	} {
		t.Run(name, func(t *testing.T) {
			d := newLogDriver(t, 1<<20)
			d.must(0, createWithPath("/a/b", 0), createWithPath("/a/b/c", 0), createWithPath(path, 0))
			cursor := d.must(0, tc.before...).Zxid
			d.must(0, append(tc.commit, createWithPath("/a/visible", 0))...)
			d.must(0, tc.after...)

			commits, err := readLog(d.Tree, "/a", cursor, nil)
			if err != nil || len(commits) != 1 || commits[0].Hidden != tc.hidden || len(commits[0].Changes) != 2-tc.hidden {
				t.Errorf("commits = %+v, %v; want one that hides %d of 2 changes", commits, err, tc.hidden)
			}
			d.must(0, setACL("/a", private))
			if _, err := readLog(d.Tree, "/a", cursor, nil); !errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("read of an unreadable path = %v, want ErrNoAuth", err)
			}
		})
	}
}

func TestSnapshotKeepsChangesThatAreEvictedWhileItIsWritten(t *testing.T) {
	d := newLogDriver(t, 100<<10)
	write := func() {
		for range 2 * changesPerChunk {
			d.must(0, setWithSize("/a", 10))
		}
	}
	write()
	want := snapshotOf(t, d.Tree)
	s, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	write()
	write()
	var got bytes.Buffer
	if _, err := s.WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("WriteTo = %d bytes, %v; want the %d bytes of the captured state", got.Len(), err, len(want))
	}
	if _, err := Scan(&got, func(*backupscan.Znode) error { return nil }); err != nil {
		t.Errorf("Scan of a snapshot with changes = %v", err)
	}
}

func TestBackupOmitsChangesButKeepsTheirConfiguration(t *testing.T) {
	d := newLogDriver(t, 1<<20)
	cursor := d.Zxid()
	d.must(0, createWithPath("/a/secret", 0))
	d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/a/secret", Data: []byte("password"), Version: 0})
	d.must(0, setWithSize("/a/secret", 0))
	s, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	s.OmitChanges()
	var backup bytes.Buffer
	if _, err := s.WriteTo(&backup); err != nil || bytes.Contains(backup.Bytes(), []byte("password")) {
		t.Errorf("WriteTo = %v, want a backup without the replaced value", err)
	}
	wantLogError(t, loadTree(t, backup.Bytes()), "/a", cursor, tiers.ErrCompacted)
	mustReadLog(t, d.Tree, "/a", cursor)
}

func TestChecksumCoversFloorAndSizeOfChangeLog(t *testing.T) {
	d := newLogDriver(t, 1<<20)
	log, sums := d.logs.all[0], map[Checksum]bool{d.checksum(): true}
	log.floor++
	sums[d.checksum()] = true
	log.bytes++
	sums[d.checksum()] = true
	if len(sums) != 3 {
		t.Errorf("three different logs have %d checksums", len(sums))
	}
}

func TestSnapshotWithInconsistentChangeLogIsCorrupt(t *testing.T) {
	for name, corrupt := range map[string]func(*Tree, *changeLog, *loggedChange){
		"size":          func(_ *Tree, l *changeLog, _ *loggedChange) { l.bytes++ },
		"level":         func(tr *Tree, _ *changeLog, _ *loggedChange) { tr.level = Level8 },
		"foreign path":  func(_ *Tree, _ *changeLog, c *loggedChange) { c.path = "/b" },
		"future commit": func(tr *Tree, _ *changeLog, _ *loggedChange) { tr.zxid-- },
		"state": func(_ *Tree, _ *changeLog, c *loggedChange) {
			c.old.packed = bytes.Repeat([]byte{0x7f}, len(c.old.packed))
		},
		"rule": func(tr *Tree, _ *changeLog, _ *loggedChange) { tr.logs.config.Rules[0].Size = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			d := newLogDriver(t, 1<<20)
			d.must(0, setWithSize("/a", 1))
			corrupt(d.Tree, d.logs.all[0], d.logs.all[0].queue.first())
			if err := New().Restore(bytes.NewReader(snapshotOf(t, d.Tree))); !errors.Is(err, ErrCorrupt) {
				t.Errorf("Restore = %v, want ErrCorrupt", err)
			}
		})
	}
}

func TestEntryCarriesChangeLogConfig(t *testing.T) {
	for _, config := range []*ChangeLogConfig{
		{}, {Room: 9, Rules: []ChangeLogRule{{Prefix: "/a", Size: 7, Nested: []string{"/a/b", "/a/c"}}}},
	} {
		e, err := DecodeEntry(AppendEntry(nil, &Entry{ChangeLogs: config}))
		if err != nil || !reflect.DeepEqual(e.ChangeLogs, config) {
			t.Errorf("decoded entry = %+v, %v; want %+v", e, err, config)
		}
	}
}
