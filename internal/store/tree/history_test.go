package tree

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// newHistoryDriver returns a tree that retains history under /c, with the given limits.
func newHistoryDriver(t testing.TB, versions int, room int64, age time.Duration) *driver {
	d := &driver{Tree: New()}
	d.t, _ = t.(*testing.T)
	d.Raise(NewestLevel)
	d.SetHistory(&History{Room: room, Rules: []HistoryRule{{Prefix: "/c", Versions: versions,
		Age: age}}})
	return d
}

func (d *driver) revisions(path string) (list []tiers.Revision) {
	v, err := d.Read(tiers.Query{Path: path, Want: tiers.WantHistory})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		d.t.Fatal(err)
	}
	return v.History
}

func (d *driver) numbers(path string) (ns []int64) {
	for _, r := range d.revisions(path) {
		ns = append(ns, r.Number)
	}
	return ns
}

func (d *driver) version(path string, n int64) string {
	d.t.Helper()
	v, err := d.Read(tiers.Query{Path: path, Want: tiers.WantRevision, Revision: n})
	if err != nil {
		d.t.Fatalf("version %d of %s: %v", n, path, err)
	}
	return string(v.Data)
}

// reloaded returns a copy of d that was restored from a snapshot.
func (d *driver) reloaded() *driver {
	d.t.Helper()
	x := &driver{Tree: New(), t: d.t, n: d.n}
	raw := snapshotOf(d.t, d.Tree)
	if err := x.Restore(bytes.NewReader(raw)); err != nil {
		d.t.Fatal(err)
	}
	if !bytes.Equal(raw, snapshotOf(d.t, x.Tree)) {
		d.t.Error("the snapshot of the restored tree differs from the original")
	}
	return x
}

// A revision number identifies one state, even if the znode is deleted and created again.
func TestRevisionNumbersContinueAfterDelete(t *testing.T) {
	d := newHistoryDriver(t, 100, 1<<20, 0)
	deleted := tiers.Op{Kind: tiers.OpDelete, Path: "/c/x", Version: -1}
	d.must(0, createWithPath("/c", 0), put("/c/x", "0"))
	d.must(0, overwrite("/c/x", "1"))
	d.must(0, deleted)
	if r := d.revisions("/c/x"); len(r) != 3 || !r[0].Deleted || r[0].Number != 2 {
		t.Errorf("history of a deleted znode = %+v, want 3 revisions, starting with the deletion as number 2",
			r)
	}
	d.must(0, put("/c/x", "3"), overwrite("/c/x", "4"), deleted, put("/c/x", "6"))
	for _, d := range []*driver{d, d.reloaded()} {
		if got := fmt.Sprint(d.numbers("/c/x")); got != "[6 5 4 3 2 1 0]" {
			t.Errorf("revisions = %s, want 6 down to 0", got)
		}
		for n, want := range []string{"0", "1", "", "3", "4", "", "6"} {
			if got := d.version("/c/x", int64(n)); got != want {
				t.Errorf("revision %d = %q, want %q", n, got, want)
			}
		}
	}
}

func TestHistoryRecordsDataReplacedAtSameVersion(t *testing.T) {
	for name, c := range map[string]struct {
		before, after []byte
		want          string
	}{
		"longer":    {[]byte("old"), []byte("replaced"), "[1 0]"},
		"same size": {[]byte("old"), []byte("new"), "[1 0]"},
		"null":      {[]byte{}, nil, "[1 0]"},
		"unchanged": {[]byte("old"), []byte("old"), "[0]"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newHistoryDriver(t, 100, 1<<20, 0)
			for _, data := range [][]byte{c.before, c.after} {
				d.Graft(1, &Graft{Znodes: []Znode{{Path: "/c", Data: data, ACL: tiers.OpenACL}}})
			}
			d = d.reloaded()
			if got := fmt.Sprint(d.numbers("/c")); got != c.want {
				t.Errorf("revisions = %s, want %s", got, c.want)
			}
			if got := d.version("/c", 0); got != string(c.before) {
				t.Errorf("revision 0 = %q, want %q", got, c.before)
			}
		})
	}
}

// When history is enabled, a znode's existing state becomes its oldest known revision.
func TestEnablingHistoryStartsFromCurrentState(t *testing.T) {
	d := newDriver(t)
	d.must(0, createWithPath("/c", 0), put("/c/x", "old"))
	d.must(0, overwrite("/c/x", "older than the history"))
	if _, err := d.Read(tiers.Query{Path: "/c/x", Want: tiers.WantHistory}); !errors.Is(err,
		tiers.ErrNoHistory) {
		t.Errorf("Read without history rules = %v, want ErrNoHistory", err)
	}
	d.SetHistory(histories)
	if d.pasts.history != nil {
		t.Error("SetHistory took effect at the first feature level, want it ignored")
	}
	d.Raise(NewestLevel)
	rules := &History{Room: 1 << 20, Rules: []HistoryRule{{Prefix: "/", Versions: 3},
		{Prefix: "/zookeeper/quota", Versions: 3}}}
	d.SetHistory(rules)
	if r := d.revisions("/c/x"); len(r) != 1 || r[0].Number != 1 || r[0].Who != nil || r[0].Size != 22 {
		t.Errorf("history of an unchanged znode = %+v, want only revision 1, with 22 bytes and no author",
			r)
	}
	d.must(0, overwrite("/c/x", "new"))
	if r := d.revisions("/c/x"); len(r) != 2 || r[0].Number != 2 ||
		d.version("/c/x", 1) != "older than the history" {
		t.Errorf("history after a write = %+v, want revisions 2 and 1", r)
	}
	for _, path := range []string{"/zookeeper/config", "/zookeeper/quota"} {
		if _, err := d.Read(tiers.Query{Path: path, Want: tiers.WantHistory}); !errors.Is(err,
			tiers.ErrNoHistory) {
			t.Errorf("history of %s = %v, want ErrNoHistory", path, err)
		}
	}
	if _, err := d.Read(tiers.Query{Path: "/c/x", Want: tiers.WantRevision,
		Revision: 0}); !errors.Is(err, tiers.ErrNoRevision) {
		t.Errorf("Read of a revision from before the history = %v, want ErrNoRevision", err)
	}
	rules.Rules = []HistoryRule{{Prefix: "/d", Versions: 1}}
	d.SetHistory(rules)
	if s := d.Stats(); s.Versions != 0 || s.PastBytes != 0 {
		t.Errorf("Stats() after disabling history = %+v, want no versions", s)
	}
}

// An old revision is protected by the ACL that it had, and does not reveal its author's
// credentials.
func TestRevisionsKeepTheirACLAndHideCredentials(t *testing.T) {
	d := newHistoryDriver(t, 100, 1<<20, 0)
	secret := put("/c/x", "secret")
	secret.ACL = grantTo(tiers.PermAll, alice)
	d.must(0, createWithPath("/c", 0))
	d.Register("one", [16]byte{1})
	txn := func(ops ...tiers.Op) {
		d.n++
		author := []tiers.Identity{alice, {Scheme: "ip", ID: "10.0.0.7"}, tiers.Anyone}
		if _, err := d.Apply(1, testOrigin, d.n,
			&tiers.Txn{Caller: author, Ops: ops, Note: "why"}); err != nil {
			t.Fatal(err)
		}
	}
	txn(secret)
	txn(tiers.Op{Kind: tiers.OpSetACL, Path: "/c/x", ACL: tiers.OpenACL, Version: -1},
		overwrite("/c/x", "public"))
	txn(overwrite("/c/x", "more"))
	list := d.revisions("/c/x")
	if len(list) != 3 || fmt.Sprint(list[0].Who) != "[{digest alice} {ip 10.0.0.7}]" ||
		list[0].Note != "why" || list[0].Member != "one" {
		t.Errorf("history = %+v, want 3 revisions with the author without its digest, the note and the member",
			list)
	}
	txn(tiers.Op{Kind: tiers.OpSetACL, Path: "/c/x", ACL: grantTo(tiers.PermAll, alice),
		Version: -1}, overwrite("/c/x", "hidden"))
	q := tiers.Query{Path: "/c/x", Want: tiers.WantHistory}
	if v, err := d.Read(q); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("history for an anonymous caller = %+v, %v, want ErrNoAuth", v.History, err)
	}
	txn(tiers.Op{Kind: tiers.OpDelete, Path: "/c/x", Version: -1})
	if v, err := d.reloaded().Read(q); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("anonymous history after the delete = %+v, %v, want ErrNoAuth", v.History, err)
	}
	q.Caller = []tiers.Identity{alice}
	if v, err := d.reloaded().Read(q); err != nil || len(v.History) != 5 {
		t.Errorf("the owner's history after the delete = %+v, %v, want 5 revisions", v.History, err)
	}
}

func TestLargestHistoriesAreEvictedFirst(t *testing.T) {
	const room = 100_000
	d := newHistoryDriver(t, 1000, room, 0)
	r := rand.New(rand.NewPCG(1, 1))
	noise := func(n int) string {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		return string(b)
	}
	d.must(0, createWithPath("/c", 0), put("/c/small", ""), put("/c/big", ""), put("/c/many", ""))
	for i := range 50 {
		d.must(0, overwrite("/c/small", fmt.Sprint(i)))
	}
	for i := range 300 {
		d.must(0, overwrite("/c/big", noise(2000)))
		d.must(0, overwrite("/c/many", noise(500)))
		if s := d.Stats(); s.PastBytes > room || i > 100 && s.PastBytes < room*3/4 {
			t.Fatalf("history uses %d bytes, want 75%% to 100%% of %d", s.PastBytes, room)
		}
	}
	small, big, many := len(d.revisions("/c/small")), len(d.revisions("/c/big")), len(d.revisions("/c/many"))
	if small != 51 || big < 10 || many < 3*big {
		t.Errorf("retained %d small, %d big and %d medium revisions; want 51, at least 10, and 3 times as many",
			small, big, many)
	}
	for i := range 1000 { // each deleted znode leaves a history
		path := fmt.Sprint("/c/", i)
		d.must(0, put(path, noise(100)))
		d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: -1})
	}
	if s := d.reloaded().Stats(); s.PastBytes > room || s != d.Stats() {
		t.Errorf("Stats() after Restore = %+v, want %+v and within the capacity", s, d.Stats())
	}
}

// Revisions expire by age, at the same log entry on a member that started from a snapshot.
func TestHistoryExpiresByAge(t *testing.T) {
	d := newHistoryDriver(t, 100, 1<<20, time.Hour)
	d.must(0, createWithPath("/c", 0), put("/c/x", "0"), put("/c/y", "0"))
	for i := range 50 {
		d.must(0, overwrite("/c/x", fmt.Sprint(i)), put(fmt.Sprint("/c/x/", i), "0"))
		d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: fmt.Sprint("/c/x/", i), Version: -1})
	}
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/c/y", Version: -1})
	twin := d.reloaded()
	at, versions := int64(2000), d.Stats().Versions
	for range 600 {
		at += 20_000
		for _, x := range []*driver{d, twin} {
			x.n++
			if _, err := x.Apply(at, testOrigin, x.n,
				&tiers.Txn{Ops: []tiers.Op{overwrite("/c", "")}}); err != nil {
				t.Fatal(err)
			}
		}
		if at < 3_600_000 && d.Stats().Versions < versions {
			t.Fatalf("after %v, %d versions remain, want at least %d",
				time.Duration(at)*time.Millisecond, d.Stats().Versions, versions)
		}
		if !bytes.Equal(snapshotOf(t, d.Tree), snapshotOf(t, twin.Tree)) {
			t.Fatalf("at time %d, the snapshots of the two members differ", at)
		}
	}
	if n := d.Stats().Versions; n > 100 || len(d.revisions("/c/x")) != 1 ||
		d.version("/c/x", 50) != "49" || d.revisions("/c/y") != nil {
		t.Errorf("after the age limit: %d versions, /c/x has %+v, /c/y has %+v; want at most 100, one and none",
			n, d.revisions("/c/x"), d.revisions("/c/y"))
	}
}

// Restoring a backup into a running cluster adds a revision. A new cluster inherits the history.
func TestRestoreAddsRevisionsAndCarriesHistory(t *testing.T) {
	d := newHistoryDriver(t, 100, 1<<20, 0)
	d.must(0, createWithPath("/c", 0), put("/c/x", "0"), put("/c/y", "0"), put("/c/z", "0"),
		put("/c/same", "0"))
	d.must(0, overwrite("/c/x", "1"), overwrite("/c/y", "1"))
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/c/z", Version: -1})
	backup := snapshotOf(t, d.Tree)

	fresh := newHistoryDriver(t, 100, 1<<20, 0)
	fresh.must(0, createWithPath("/c", 0), put("/c/y", "other"))
	restoreByStages(t, fresh.Tree, 5000, backup)
	fresh = fresh.reloaded()
	if fmt.Sprint(fresh.numbers("/c/x"), fresh.numbers("/c/z")) != "[1 0] [1 0]" ||
		fresh.version("/c/x", 0) != "0" {
		t.Errorf("histories in a new cluster = %+v, %+v; want revisions 1 and 0 in each",
			fresh.revisions("/c/x"), fresh.revisions("/c/z"))
	}
	if r := fresh.revisions("/c/y"); len(r) != 2 || r[0].Number != 2 || r[0].Note == "" ||
		fresh.version("/c/y", 0) != "other" || fresh.version("/c/y", 2) != "1" {
		t.Errorf("history after restoring over another znode = %+v, want revision 2 with a note, and revision 0",
			r)
	}

	d.must(0, overwrite("/c/x", "2"), tiers.Op{Kind: tiers.OpDelete, Path: "/c/y", Version: -1},
		put("/c/z", "2"), put("/c/new", "0"))
	restoreByStages(t, d.Tree, 5000, backup)
	d = d.reloaded()
	for path, want := range map[string]string{
		"/c/x": "[3 2 1 0]", "/c/y": "[3 2 1 0]", "/c/z": "[3 2 1 0]", "/c/new": "[1 0]", "/c/same": "[0]",
	} {
		if got := fmt.Sprint(d.numbers(path)); got != want {
			t.Errorf("revisions of %s = %s, want %s", path, got, want)
		}
	}
	if err := d.Reseed(9000, []byte("another"), [16]byte{9}); err != nil {
		t.Fatal(err)
	}
	d = d.reloaded() // the initial state of a new cluster
	if d.version("/c/x", 3) != "1" || d.version("/c/x", 2) != "2" || d.version("/c/y", 3) != "1" {
		t.Errorf("histories after Reseed = %+v, %+v; want the revisions from before it",
			d.revisions("/c/x"), d.revisions("/c/y"))
	}
}

func TestOversizedTxnNoteIsRejected(t *testing.T) {
	txn := &tiers.Txn{Ops: []tiers.Op{createWithPath("/c", 0)},
		Note: strings.Repeat("x", tiers.MaxNote+1)}
	if r, err := New().OverLimit(txn); !errors.Is(err, tiers.ErrBadArguments) || len(r.Results) != 1 {
		t.Errorf("OverLimit with an oversized note = %+v, %v; want one result and ErrBadArguments",
			r, err)
	}
	txn.Note = txn.Note[1:]
	if _, err := New().OverLimit(txn); err != nil {
		t.Errorf("OverLimit with a note of MaxNote bytes = %v, want nil", err)
	}
}

// document returns the lines of a configuration file of about 1 kB.
func document(r *rand.Rand) []string {
	lines := make([]string, 40)
	for i := range lines {
		lines[i] = fmt.Sprintf("setting_%02d: value %06d", i, r.IntN(1e6))
	}
	return lines
}

func TestDeltasAreCompactAndReversible(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var d differ
	for round := range 3000 {
		lines := document(r)[:r.IntN(41)]
		old := []byte(strings.Join(lines, "\n"))
		for range r.IntN(5) {
			switch i := r.IntN(len(lines) + 1); {
			case i == len(lines) || r.IntN(4) == 0:
				lines = append(lines[:i:i], append([]string{"new"}, lines[i:]...)...)
			case r.IntN(3) == 0:
				lines = append(lines[:i:i], lines[i+1:]...)
			default:
				lines[i] = fmt.Sprint("changed ", r.IntN(1000))
			}
		}
		now := []byte(strings.Join(lines, "\n"))
		delta := d.delta(nil, now, old)
		got, ok := applyDelta(delta, now, len(old))
		if !ok || !bytes.Equal(got, old) {
			t.Fatalf("round %d: applyDelta = %q, want %q", round, got, old)
		}
		if len(delta) > 220 && len(now) > len(old)/2 {
			t.Errorf("round %d: delta has %d bytes, want at most 220, from\n%s\nto\n%s",
				round, len(delta), now, old)
		}
	}
}

func FuzzDelta(f *testing.F) {
	f.Add([]byte("the quick brown fox jumps over the lazy dog"),
		[]byte("the quick brown cat jumps over the lazy dog"))
	f.Add(bytes.Repeat([]byte("ab"), 50), bytes.Repeat([]byte("ba"), 60))
	f.Add([]byte{}, []byte{1})
	f.Fuzz(func(t *testing.T, source, target []byte) {
		var d differ
		delta := d.delta(nil, source, target)
		if got, ok := applyDelta(delta, source, len(target)); !ok || !bytes.Equal(got, target) {
			t.Errorf("applyDelta(%q) = %q, want %q", delta, got, target)
		}
		size, ok := deltaSteps(target, len(source), func([]byte, int, int) {}) // treat target as an untrusted delta
		if got, same := applyDelta(target, source, min(size, 1<<20)); ok && size <= 1<<20 &&
			(!same || len(got) != size) {
			t.Errorf("applyDelta(%q) = %q, want %d bytes", target, got, size)
		}
	})
}

// BenchmarkHistory measures the memory and write cost of 100 versions of 1,000 znodes of 1 kB.
func BenchmarkHistory(b *testing.B) {
	for _, random := range []bool{false, true} {
		b.Run(map[bool]string{false: "documents", true: "random"}[random], func(b *testing.B) {
			for range b.N {
				r := rand.New(rand.NewPCG(1, 1))
				d := newHistoryDriver(b, 100, 128<<20, 0)
				_, _ = d.do(0, createWithPath("/c", 0))
				docs := make([][]string, 1000)
				for i := range docs {
					docs[i] = document(r)
					_, _ = d.do(0, put(fmt.Sprint("/c/", i), strings.Join(docs[i], "\n")))
				}
				before := liveHeap()
				began := time.Now()
				data := make([]byte, 1000)
				for range 100 {
					for i, lines := range docs {
						var text string
						if random {
							for j := range data {
								data[j] = byte(r.Uint32())
							}
							text = string(data)
						} else {
							lines[r.IntN(len(lines))] = fmt.Sprintf("setting_xx: value %06d",
								r.IntN(1e6))
							text = strings.Join(lines, "\n")
						}
						_, _ = d.do(0, overwrite(fmt.Sprint("/c/", i), text))
					}
				}
				b.ReportMetric(float64(time.Since(began).Nanoseconds())/100_000, "ns/write")
				b.ReportMetric(float64(liveHeap()-before)/1e6, "MB")
				b.ReportMetric(float64(d.Stats().PastBytes)/1e6, "counted-MB")
				b.ReportMetric(float64(d.Stats().Versions), "versions")
				runtime.KeepAlive(d)
			}
		})
	}
}
