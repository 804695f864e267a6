package tree

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// stages splits a snapshot into the steps of a restore.
func stages(t *testing.T, raw []byte) (steps []*Stage) {
	t.Helper()
	for piece, err := range Pieces(bytes.NewReader(append(slices.Clone(raw),
		"what follows is not read"...))) {
		if err != nil {
			t.Fatal(err)
		}
		steps = append(steps, &Stage{ID: [16]byte{1}, Step: uint64(len(steps)),
			Data: bytes.Clone(piece)})
	}
	return append(steps, &Stage{ID: [16]byte{1}, Step: uint64(len(steps)), Last: true})
}

func restoreByStages(t *testing.T, tr *Tree, at int64, raw []byte) {
	t.Helper()
	for _, s := range stages(t, raw) {
		if err := tr.Stage(at, s); err != nil {
			t.Fatal(err)
		}
	}
}

// applyRandomTxns applies n random transactions from two members.
func applyRandomTxns(t *testing.T, w txnGenerator, tr *Tree, n int, at int64) {
	t.Helper()
	for range n {
		m := uint32(1 + w.IntN(2))
		_, number := tr.Last(m)
		if _, err := tr.Apply(at, Origin{Member: m, Incarnation: 1}, number+1,
			w.txn(12)); errors.Is(err, ErrGap) || errors.Is(err, ErrRepeat) {
			t.Fatal(err)
		}
	}
}

// checkCountersAdvance checks that now reuses no zxid, version, sequence number or session ID of
// old.
func checkCountersAdvance(t *testing.T, now, old *content) {
	t.Helper()
	if now.zxid <= old.zxid || now.at < old.at {
		t.Errorf("zxid = %v after %v and time = %d after %d, want them to advance",
			now.zxid, old.zxid, now.at, old.at)
	}
	old.sessions.live.each(func(id tiers.SessionID, _ *session) bool {
		if !now.sessions.ended.has(id) {
			t.Errorf("session %v is not marked as ended", id)
		}
		return true
	})
	old.sessions.ended.runs(func(first, n uint64) bool {
		for i := range n {
			if !now.sessions.ended.has(tiers.SessionID(first + i)) {
				t.Errorf("previously ended session %x is not marked as ended", first+i)
			}
		}
		return true
	})
	if now.sessions.live.size != 0 || now.ephemerals != 0 {
		t.Errorf("%d sessions and %d ephemerals remain, want none",
			now.sessions.live.size, now.ephemerals)
	}
	now.znodes.each(func(path string, _ stored) bool {
		z, w := now.znode(path), old.znode(path)
		if z.kind == ephemeral {
			t.Errorf("%s is ephemeral, want no ephemeral znodes", path)
		}
		if w == nil || path == ConfigPath { // the config znode describes the running members
			return true
		}
		was, is := w.stat(), z.stat()
		if is.Version < was.Version || is.Aversion < was.Aversion || is.Cversion < was.Cversion ||
			is.Czxid < was.Czxid || is.Mzxid < was.Mzxid || is.Pzxid < was.Pzxid ||
			z.creates < w.creates {
			t.Errorf("Stat of %s = %+v, want no counter below %+v", path, is, was)
		}
		if !bytes.Equal(z.data, w.data) && (is.Version == was.Version || is.Mzxid != now.zxid) {
			t.Errorf("data of %s changed with Stat %+v, want a new version and mzxid after %+v",
				path, is, was)
		}
		return true
	})
}

func TestBackupRestoreAdvancesCountersBeyondBackupAndCurrentState(t *testing.T) {
	for seed := range uint64(20) {
		w := txnGenerator{rand.New(rand.NewPCG(seed, 4))}
		tr := New()
		tr.SetKey([]byte("secret"))
		tr.Register("a", [16]byte{1})
		tr.Register("b", [16]byte{2})
		applyRandomTxns(t, w, tr, 300, 1000)
		raw := snapshotOf(t, tr)
		saved := tr.content
		if err := tr.Restore(bytes.NewReader(raw)); err != nil { // detaches saved from the tree
			t.Fatal(err)
		}
		applyRandomTxns(t, w, tr, 300, 2000)
		tr.Register("c", [16]byte{3})
		tr.Configure(2500, []byte("server.1=x"))
		config := string(tr.znode(ConfigPath).data)
		present := snapshotOf(t, tr)
		other := New()
		if err := other.Restore(bytes.NewReader(present)); err != nil {
			t.Fatal(err)
		}
		old := tr.content
		inc, last := tr.Last(1)
		var ended []tiers.SessionID
		tr.changes.callbacks.onEnd = nil
		tr.OnSessionEnd(func(id tiers.SessionID) { ended = append(ended, id) })
		restoreByStages(t, tr, 3000, raw)
		checkCountersAdvance(t, &tr.content, &old)
		checkCountersAdvance(t, &tr.content, &saved)
		if len(ended) != old.sessions.live.size {
			t.Errorf("OnSessionEnd was called for %d sessions, want %d",
				len(ended), old.sessions.live.size)
		}
		if i, n := tr.Last(1); i != inc || n != last || len(tr.members) != 3 ||
			string(tr.Key()) != "secret" || string(tr.znode(ConfigPath).data) != config {
			t.Error("the restore changed the write positions, members, key or config znode, want them kept")
		}
		saved.znodes.each(func(path string, _ stored) bool {
			z := saved.znode(path)
			switch is := tr.znode(path); {
			case z.kind == ephemeral || path == ConfigPath:
			case is == nil || !bytes.Equal(is.data, z.data):
				t.Errorf("%s is missing or differs from the backup", path)
			}
			return true
		})
		// Another member reaches an identical state.
		restoreByStages(t, other, 3000, raw)
		after := snapshotOf(t, tr)
		if !bytes.Equal(after, snapshotOf(t, other)) {
			t.Error("the snapshots of the two members differ")
		}
		if err := other.Restore(bytes.NewReader(after)); err != nil {
			t.Errorf("Restore of the resulting snapshot = %v, want success", err)
		}
		applyRandomTxns(t, w, tr, 100, 4000)
	}
}

func TestRestoreOfAnotherClustersBackupIgnoresItsSessions(t *testing.T) {
	d := newDriver(t)
	d.SetKey([]byte("theirs"))
	d.must(9, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second})
	d.must(0, createWithPath("/q", 0))
	d.must(0, createWithPath("/q/n-", tiers.PersistentSequential))
	raw := snapshotOf(t, d.Tree)
	mine := New()
	mine.SetKey([]byte("mine"))
	restoreByStages(t, mine, 1, raw)
	if mine.sessions.ended.has(9) || mine.znode("/q/n-0000000000") == nil ||
		string(mine.Key()) != "mine" {
		t.Error("a foreign backup must restore znodes, but neither sessions nor the cluster key")
	}
	if q := mine.znode("/q"); q.creates < minSequenceGap {
		t.Errorf("next sequence number = %d, want at least %d", q.creates, minSequenceGap)
	}
}

func TestBackupRestoreRejectsMissingRepeatedAndInvalidChunks(t *testing.T) {
	d := newDriver(t)
	for i := range 3000 {
		d.must(0, createWithPath(fmt.Sprint("/a-long-name-so-that-there-is-more-than-one-piece-of-this-", i), 0))
	}
	raw := snapshotOf(t, d.Tree)
	steps := stages(t, raw)
	if len(steps) < 3 {
		t.Fatalf("the snapshot has %d steps, want at least 3", len(steps))
	}
	bad := func(i int, f func(*Stage)) []*Stage {
		all := slices.Clone(steps)
		s := *all[i]
		s.Data = bytes.Clone(s.Data)
		f(&s)
		all[i] = &s
		return all
	}
	far := New()
	far.zxid = maxZxid + 1
	for _, c := range []struct {
		desc  string
		steps []*Stage
		want  error
	}{
		{"a gap", slices.Delete(slices.Clone(steps), 1, 2), ErrNotStaged},
		{"a repeat", slices.Insert(slices.Clone(steps), 1, steps[1], steps[1]), ErrNotStaged},
		{"another restore's ID", bad(1, func(s *Stage) { s.ID[0]++ }), ErrNotStaged},
		{"no end", []*Stage{steps[0], {ID: steps[0].ID, Step: 1, Last: true}}, ErrCorrupt},
		{"a flipped bit", bad(1, func(s *Stage) { s.Data[len(s.Data)/2] ^= 1 }), ErrChecksum},
		{"wrong magic", bad(0, func(s *Stage) { s.Data[0] ^= 1 }), ErrCorrupt},
		{"another version", bad(0, func(s *Stage) { s.Data[7] = levelFormat + 1 }), ErrVersion},
		{"trailing data", bad(len(steps)-1, func(s *Stage) { s.Data = steps[1].Data }), ErrCorrupt},
		{"zxid too large", stages(t, snapshotOf(t, far)), errZxidTooLarge},
		{"aborted", bad(1, func(s *Stage) { s.Drop = true }), ErrNotStaged},
	} {
		tr := New()
		before := snapshotOf(t, tr)
		var err error
		for _, s := range c.steps {
			if err = tr.Stage(1, s); err != nil {
				break
			}
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s: Stage = %v, want %v", c.desc, err, c.want)
		}
		tr.StartTerm()
		if err := tr.Stage(1, steps[len(steps)-1]); !errors.Is(err, ErrNotStaged) || tr.Staging() {
			t.Errorf("%s: Stage after StartTerm = %v, want ErrNotStaged and nothing staged",
				c.desc, err)
		}
		if !bytes.Equal(before, snapshotOf(t, tr)) {
			t.Errorf("%s: the failed restore changed the tree", c.desc)
		}
	}
	for _, cut := range []int{0, 20, len(raw) - 1} {
		var err error
		for _, err = range Pieces(bytes.NewReader(raw[:cut])) {
		}
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("Pieces of a snapshot truncated to %d bytes = %v, want ErrCorrupt", cut, err)
		}
	}
}

func TestNewClusterResetsMembersAndAdvancesCounters(t *testing.T) {
	for seed := range uint64(10) {
		w := txnGenerator{rand.New(rand.NewPCG(seed, 5))}
		tr := New()
		tr.SetKey([]byte("old"))
		tr.Register("a", [16]byte{1})
		tr.Register("b", [16]byte{2})
		tr.SetStandings([]Standing{{Member: 1, Rank: RankReplica}})
		applyRandomTxns(t, w, tr, 300, 1000)
		tr.Configure(1000, []byte("server.1=x"))
		raw := snapshotOf(t, tr)
		old := New()
		if err := old.Restore(bytes.NewReader(raw)); err != nil {
			t.Fatal(err)
		}
		const hour = 3600 * 1000
		if err := tr.Reseed(1000+hour, []byte("new"), [16]byte{1}); err != nil {
			t.Fatal(err)
		}
		checkCountersAdvance(t, &tr.content, &old.content)
		if string(tr.Key()) != "new" || len(tr.znode(ConfigPath).data) != 0 ||
			tr.members[1].Rank != RankOwn || tr.members[2].Rank != RankRemoved {
			t.Errorf("key = %s and members = %v, want the new key, only member 1 kept, and an empty config znode",
				tr.Key(), tr.members)
		}
		if n := tr.Register("c", [16]byte{3}); n < 2+minMemberGap+1 {
			t.Errorf("Register = %d, want at least %d", n, 2+minMemberGap+1)
		}
		tr.znodes.each(func(path string, _ stored) bool {
			z := tr.znode(path)
			if was := old.znode(path); z.kind == container && was.creates == 0 && z.creates != 0 {
				t.Errorf("unused container %s has a nonzero create count, which makes it due for deletion",
					path)
			} else if z.kind != container && z.creates < was.creates+minSequenceGap+hour/10 {
				t.Errorf("next sequence number of %s = %d, want a gap after %d",
					path, z.creates, was.creates)
			}
			return true
		})
		again := New()
		if err := again.Restore(bytes.NewReader(snapshotOf(t, tr))); err != nil {
			t.Errorf("Restore of the resulting snapshot = %v, want success", err)
		}
	}
}

// Watches and caches detect a change by these fields of the Stat.
func TestBackupRestoreRaisesStatOfEachPropertyThatItReverts(t *testing.T) {
	const path = "/a"
	for name, c := range map[string]struct {
		change []tiers.Op
		field  func(tiers.Stat) int64
	}{
		"version": {[]tiers.Op{overwrite(path, "1"), overwrite(path, "2")},
			func(s tiers.Stat) int64 { return int64(s.Version) }},
		"mzxid": {[]tiers.Op{overwrite(path, "")}, func(s tiers.Stat) int64 { return int64(s.Mzxid) }},
		"aversion": {
			[]tiers.Op{replaceACL(path, tiers.OpenACL), replaceACL(path, grantTo(tiers.PermAll, bob))},
			func(s tiers.Stat) int64 { return int64(s.Aversion) }},
		"czxid": {[]tiers.Op{deleteAny(path + "/b"), deleteAny(path), put(path, "")},
			func(s tiers.Stat) int64 { return int64(s.Czxid) }},
		"pzxid": {[]tiers.Op{put(path+"/c", "")}, func(s tiers.Stat) int64 { return int64(s.Pzxid) }},
		"cversion": {[]tiers.Op{deleteAny(path + "/b")},
			func(s tiers.Stat) int64 { return int64(s.Cversion) }},
	} {
		d := newLevel4Driver(t)
		d.SetKey([]byte("secret"))
		d.must(0, put(path, ""), put(path+"/b", ""))
		raw := snapshotOf(t, d.Tree)
		d.must(0, c.change...)
		before := c.field(d.znode(path).stat())
		restoreByStages(t, d.Tree, 2000, raw)
		if got := c.field(d.znode(path).stat()); got <= before {
			t.Errorf("%s after the restore = %d, want more than %d", name, got, before)
		}
	}
}

func TestBackupRestoreKeepsOnlyLiveSessionsWithoutEphemerals(t *testing.T) {
	const idle, released, holder, closed, laterIdle, laterHolder, laterClosed = 1, 2, 3, 4, 5, 6, 7
	for _, level := range []Level{Level3, Level4} {
		d := newDriver(t)
		d.SetKey([]byte("secret"))
		d.Raise(level)
		d.must(idle, openSessionOp)
		d.must(released, openSessionOp, createWithPath("/released", tiers.Ephemeral))
		d.must(holder, openSessionOp, createWithPath("/held", tiers.Ephemeral))
		d.must(closed, openSessionOp)
		raw := snapshotOf(t, d.Tree)
		d.must(released, deleteAny("/released"))
		d.must(closed, closeSessionOp)
		d.must(laterIdle, openSessionOp)
		d.must(laterHolder, openSessionOp, createWithPath("/held-later", tiers.Ephemeral))
		d.must(laterClosed, openSessionOp, closeSessionOp)
		restoreByStages(t, d.Tree, 2000, raw)
		for id := tiers.SessionID(idle); id <= laterClosed; id++ {
			want := level == Level4 && (id == idle || id == released || id == laterIdle)
			if live, ended := d.sessions.get(id) != nil, d.sessions.ended.has(id); live != want ||
				ended == want {
				t.Errorf("level %d: session %d is live = %v and ended = %v, want %v and %v",
					level, id, live, ended, want, !want)
			}
		}
		if d.ephemerals != 0 {
			t.Errorf("level %d: %d ephemeral znodes remain, want none", level, d.ephemerals)
		}
	}
}

// The routes describe where the running members store their znodes.
func TestBackupRestoreKeepsLevelAndSettingsOfCluster(t *testing.T) {
	d := newDriver(t)
	d.Raise(Level2)
	d.SetSettings([]byte("saved"))
	raw := snapshotOf(t, d.Tree)
	d.Raise(Level4)
	d.SetSettings([]byte("current"))
	restoreByStages(t, d.Tree, 2000, raw)
	if level, settings := d.Level(), string(d.Settings()); level != Level4 || settings != "current" {
		t.Errorf("level = %d and settings = %q, want %d and current", level, settings, Level4)
	}
}

func TestBackupRestoreDoesNotReuseSequenceNumbersOfDeletedParent(t *testing.T) {
	d, next := newLevel4Driver(t), createWithPath("/q/n-", tiers.PersistentSequential)
	d.SetKey([]byte("secret"))
	d.must(0, put("/q", ""))
	raw := snapshotOf(t, d.Tree)
	issued := d.must(0, next).Results[0].Path
	d.must(0, deleteAny(issued), deleteAny("/q"))
	restoreByStages(t, d.Tree, 2000, raw)
	if got := d.must(0, next).Results[0].Path; got <= issued {
		t.Errorf("sequential create after the restore = %s, want a name after %s", got, issued)
	}
}

// Session IDs contain the member's number.
func TestNewClusterSkipsMemberNumbersAfterHighestSavedOne(t *testing.T) {
	tr := New()
	var last uint32
	for i := range 2 * minMemberGap {
		last = tr.Register(fmt.Sprint("m", i), [16]byte{byte(i + 1)})
	}
	tr = reseededTree(t, snapshotOf(t, tr), 0, "key")
	if got := tr.Register("new", [16]byte{0, 1}); got <= last+minMemberGap {
		t.Errorf("Register = %d, want more than %d", got, last+minMemberGap)
	}
}

// Other members that load the same snapshot have not received the earlier parts.
func TestSnapshotDiscardsPartiallyLoadedBackup(t *testing.T) {
	tr := New()
	raw := snapshotOf(t, tr)
	steps := stages(t, raw)
	if err := errors.Join(tr.Stage(1, steps[0]), tr.Restore(bytes.NewReader(raw))); err != nil {
		t.Fatal(err)
	}
	if err := tr.Stage(1, steps[1]); !errors.Is(err, ErrNotStaged) {
		t.Errorf("Stage after Restore = %v, want ErrNotStaged", err)
	}
}

func TestNewClusterRejectsBackupThatExhaustsZxids(t *testing.T) {
	for _, zxid := range []tiers.Zxid{-1, maxZxid + 1} {
		tr := New()
		tr.zxid = zxid
		if err := tr.Reseed(1, []byte("key"), [16]byte{1}); !errors.Is(err, errZxidTooLarge) {
			t.Errorf("Reseed at zxid %v = %v, want %v", zxid, err, errZxidTooLarge)
		}
	}
}

// A sequence number orders the contenders of a lock, so no kind of restore may issue one again.
func TestSequenceNumbersIncreaseAcrossRestoresAtEveryLevel(t *testing.T) {
	next := createWithPath("/q/n-", tiers.PersistentSequential)
	for level := FirstLevel; level <= NewestLevel; level++ {
		for _, into := range []string{"running", "new"} {
			d := newDriver(t)
			d.Raise(level)
			d.SetKey([]byte("secret"))
			d.must(0, put("/q", ""), next, next)
			raw := snapshotOf(t, d.Tree)
			issued := d.must(0, next).Results[0].Path
			if into == "running" {
				restoreByStages(t, d.Tree, 2000, raw)
			} else {
				d.Tree, d.n = reseededTree(t, raw, 2000, "key"), 1
			}
			if r, err := d.do(0, next); err != nil || r.Results[0].Path <= issued {
				t.Errorf("level %d: create after a restore into a %s cluster = %+v, %v; want a name after %s",
					level, into, r.Results, err, issued)
			}
		}
	}
}
