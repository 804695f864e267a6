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

// keeping is a tree whose paths below /c keep so many versions in so much room.
func keeping(t testing.TB, versions int, room int64, age time.Duration) *driver {
	d := &driver{Tree: New()}
	d.t, _ = t.(*testing.T)
	d.Raise(NewestLevel)
	d.SetHistory(&History{Room: room, Rules: []HistoryRule{{Prefix: "/c", Versions: versions, Age: age}}})
	return d
}

func (d *driver) log(path string) (list []tiers.Revision) {
	v, err := d.Read(tiers.Query{Path: path, Want: tiers.WantHistory})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		d.t.Fatal(err)
	}
	return v.History
}

func (d *driver) numbers(path string) (ns []int64) {
	for _, r := range d.log(path) {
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

// reread is the tree that a snapshot of d gives.
func (d *driver) reread() *driver {
	d.t.Helper()
	x := &driver{Tree: New(), t: d.t, n: d.n}
	raw := snapshotOf(d.t, d.Tree)
	if err := x.Restore(bytes.NewReader(raw)); err != nil {
		d.t.Fatal(err)
	}
	if !bytes.Equal(raw, snapshotOf(d.t, x.Tree)) {
		d.t.Error("restored, it is another state")
	}
	return x
}

// A number names one state, also when the znode goes and comes back.
func TestNumbersGoOnBehindADeletion(t *testing.T) {
	d := keeping(t, 100, 1<<20, 0)
	gone := tiers.Op{Kind: tiers.OpDelete, Path: "/c/x", Version: -1}
	d.must(0, mk("/c", 0), put("/c/x", "0"))
	d.must(0, overwrite("/c/x", "1"))
	d.must(0, gone)
	if r := d.log("/c/x"); len(r) != 3 || !r[0].Deleted || r[0].Number != 2 {
		t.Errorf("a deleted znode has %+v", r)
	}
	d.must(0, put("/c/x", "3"), overwrite("/c/x", "4"), gone, put("/c/x", "6"))
	for _, d := range []*driver{d, d.reread()} {
		if got := fmt.Sprint(d.numbers("/c/x")); got != "[6 5 4 3 2 1 0]" {
			t.Errorf("versions %s", got)
		}
		for n, want := range []string{"0", "1", "", "3", "4", "", "6"} {
			if got := d.version("/c/x", int64(n)); got != want {
				t.Errorf("version %d is %q", n, got)
			}
		}
	}
}

// What was there before there was a history is the first version that is known.
func TestHistoryBeginsLater(t *testing.T) {
	d := drive(t)
	d.must(0, mk("/c", 0), put("/c/x", "old"))
	d.must(0, overwrite("/c/x", "older than the history"))
	if _, err := d.Read(tiers.Query{Path: "/c/x", Want: tiers.WantHistory}); !errors.Is(err, tiers.ErrNoHistory) {
		t.Errorf("without a history: %v", err)
	}
	d.SetHistory(histories)
	if d.pasts.history != nil {
		t.Error("a history at the first level")
	}
	d.Raise(NewestLevel)
	rules := &History{Room: 1 << 20, Rules: []HistoryRule{{Prefix: "/", Versions: 3}, {Prefix: "/zookeeper/quota", Versions: 3}}}
	d.SetHistory(rules)
	if r := d.log("/c/x"); len(r) != 1 || r[0].Number != 1 || r[0].Who != nil || r[0].Size != 22 {
		t.Errorf("unchanged since: %+v", r)
	}
	d.must(0, overwrite("/c/x", "new"))
	if r := d.log("/c/x"); len(r) != 2 || r[0].Number != 2 || d.version("/c/x", 1) != "older than the history" {
		t.Errorf("changed: %+v", r)
	}
	for _, path := range []string{"/zookeeper/config", "/zookeeper/quota"} {
		if _, err := d.Read(tiers.Query{Path: path, Want: tiers.WantHistory}); !errors.Is(err, tiers.ErrNoHistory) {
			t.Errorf("%s: %v", path, err)
		}
	}
	if _, err := d.Read(tiers.Query{Path: "/c/x", Want: tiers.WantRevision, Revision: 0}); !errors.Is(err, tiers.ErrNoRevision) {
		t.Errorf("a version from before: %v", err)
	}
	rules.Rules = []HistoryRule{{Prefix: "/d", Versions: 1}}
	d.SetHistory(rules)
	if s := d.Stats(); s.Versions != 0 || s.PastBytes != 0 {
		t.Errorf("without a history again: %+v", s)
	}
}

// An old version is for those who could read it then, and says no secrets of who made it.
func TestPrivateVersions(t *testing.T) {
	d := keeping(t, 100, 1<<20, 0)
	secret := put("/c/x", "secret")
	secret.ACL = grantTo(tiers.PermAll, alice)
	d.must(0, mk("/c", 0))
	d.Register("one", [16]byte{1})
	txn := func(ops ...tiers.Op) {
		d.n++
		who := []tiers.Identity{alice, {Scheme: "ip", ID: "10.0.0.7"}, tiers.Anyone}
		if _, err := d.Apply(1, here, d.n, &tiers.Txn{Caller: who, Ops: ops, Note: "why"}); err != nil {
			t.Fatal(err)
		}
	}
	txn(secret)
	txn(tiers.Op{Kind: tiers.OpSetACL, Path: "/c/x", ACL: tiers.OpenACL, Version: -1}, overwrite("/c/x", "public"))
	txn(overwrite("/c/x", "more"))
	list := d.log("/c/x")
	if len(list) != 3 || fmt.Sprint(list[0].Who) != "[{digest alice} {ip 10.0.0.7}]" || list[0].Note != "why" || list[0].Member != "one" {
		t.Errorf("%+v", list)
	}
	txn(tiers.Op{Kind: tiers.OpSetACL, Path: "/c/x", ACL: grantTo(tiers.PermAll, alice), Version: -1}, overwrite("/c/x", "hidden"))
	if list = d.log("/c/x"); fmt.Sprint(d.numbers("/c/x")) != "[1 0]" {
		t.Errorf("others see %+v", list)
	}
	txn(tiers.Op{Kind: tiers.OpDelete, Path: "/c/x", Version: -1})
	if fmt.Sprint(d.reread().numbers("/c/x")) != "[1 0]" {
		t.Errorf("others see %+v", d.log("/c/x"))
	}
}

// The znodes whose versions take the most lose theirs first.
func TestRoomForHistories(t *testing.T) {
	const room = 100_000
	d := keeping(t, 1000, room, 0)
	r := rand.New(rand.NewPCG(1, 1))
	noise := func(n int) string {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		return string(b)
	}
	d.must(0, mk("/c", 0), put("/c/small", ""), put("/c/big", ""), put("/c/many", ""))
	for i := range 50 {
		d.must(0, overwrite("/c/small", fmt.Sprint(i)))
	}
	for i := range 300 {
		d.must(0, overwrite("/c/big", noise(2000)))
		d.must(0, overwrite("/c/many", noise(500)))
		if s := d.Stats(); s.PastBytes > room || i > 100 && s.PastBytes < room*3/4 {
			t.Fatalf("%d bytes in a room of %d", s.PastBytes, room)
		}
	}
	small, big, many := len(d.log("/c/small")), len(d.log("/c/big")), len(d.log("/c/many"))
	if small != 51 || big < 10 || many < 3*big {
		t.Errorf("kept %d, %d and %d versions", small, big, many)
	}
	for i := range 1000 { // each leaves something behind when it is deleted
		path := fmt.Sprint("/c/", i)
		d.must(0, put(path, noise(100)))
		d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: -1})
	}
	if s := d.reread().Stats(); s.PastBytes > room || s != d.Stats() {
		t.Errorf("%+v, restored %+v", d.Stats(), s)
	}
}

// What has passed its age goes by itself, at the same entry on a member that began with a snapshot.
func TestHistoryAges(t *testing.T) {
	d := keeping(t, 100, 1<<20, time.Hour)
	d.must(0, mk("/c", 0), put("/c/x", "0"), put("/c/y", "0"))
	for i := range 50 {
		d.must(0, overwrite("/c/x", fmt.Sprint(i)), put(fmt.Sprint("/c/x/", i), "0"))
		d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: fmt.Sprint("/c/x/", i), Version: -1})
	}
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/c/y", Version: -1})
	twin := d.reread()
	at, versions := int64(2000), d.Stats().Versions
	for range 600 {
		at += 20_000
		for _, x := range []*driver{d, twin} {
			x.n++
			if _, err := x.Apply(at, here, x.n, &tiers.Txn{Ops: []tiers.Op{overwrite("/c", "")}}); err != nil {
				t.Fatal(err)
			}
		}
		if at < 3_600_000 && d.Stats().Versions < versions {
			t.Fatalf("after %v there are %d versions of %d", time.Duration(at)*time.Millisecond, d.Stats().Versions, versions)
		}
		if !bytes.Equal(snapshotOf(t, d.Tree), snapshotOf(t, twin.Tree)) {
			t.Fatalf("at %d the two differ", at)
		}
	}
	if n := d.Stats().Versions; n > 100 || len(d.log("/c/x")) != 1 || d.version("/c/x", 50) != "49" || d.log("/c/y") != nil {
		t.Errorf("after hours, %d versions, %+v, %+v", n, d.log("/c/x"), d.log("/c/y"))
	}
}

// A restore into a running cluster is one more change there; a new cluster gets the history too.
func TestHistoryBehindARestore(t *testing.T) {
	d := keeping(t, 100, 1<<20, 0)
	d.must(0, mk("/c", 0), put("/c/x", "0"), put("/c/y", "0"), put("/c/z", "0"), put("/c/same", "0"))
	d.must(0, overwrite("/c/x", "1"), overwrite("/c/y", "1"))
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/c/z", Version: -1})
	backup := snapshotOf(t, d.Tree)

	fresh := keeping(t, 100, 1<<20, 0)
	fresh.must(0, mk("/c", 0), put("/c/y", "other"))
	restage(t, fresh.Tree, 5000, backup)
	fresh = fresh.reread()
	if fmt.Sprint(fresh.numbers("/c/x"), fresh.numbers("/c/z")) != "[1 0] [1 0]" || fresh.version("/c/x", 0) != "0" {
		t.Errorf("a new cluster has %+v, %+v", fresh.log("/c/x"), fresh.log("/c/z"))
	}
	if r := fresh.log("/c/y"); len(r) != 2 || r[0].Number != 2 || r[0].Note == "" || fresh.version("/c/y", 0) != "other" || fresh.version("/c/y", 2) != "1" {
		t.Errorf("over another znode: %+v", r)
	}

	d.must(0, overwrite("/c/x", "2"), tiers.Op{Kind: tiers.OpDelete, Path: "/c/y", Version: -1}, put("/c/z", "2"), put("/c/new", "0"))
	restage(t, d.Tree, 5000, backup)
	d = d.reread()
	for path, want := range map[string]string{
		"/c/x": "[3 2 1 0]", "/c/y": "[3 2 1 0]", "/c/z": "[3 2 1 0]", "/c/new": "[1 0]", "/c/same": "[0]",
	} {
		if got := fmt.Sprint(d.numbers(path)); got != want {
			t.Errorf("%s: %s; want %s", path, got, want)
		}
	}
	if err := d.Rebirth(9000, []byte("another"), [16]byte{9}); err != nil {
		t.Fatal(err)
	}
	d = d.reread() // what a new cluster begins with
	if d.version("/c/x", 3) != "1" || d.version("/c/x", 2) != "2" || d.version("/c/y", 3) != "1" {
		t.Errorf("%+v, %+v", d.log("/c/x"), d.log("/c/y"))
	}
}

func TestNotesAreBounded(t *testing.T) {
	txn := &tiers.Txn{Ops: []tiers.Op{mk("/c", 0)}, Note: strings.Repeat("x", tiers.MaxNote+1)}
	if r, err := New().OverLimit(txn); !errors.Is(err, tiers.ErrBadArguments) || len(r.Results) != 1 {
		t.Errorf("%+v, %v", r, err)
	}
	txn.Note = txn.Note[1:]
	if _, err := New().OverLimit(txn); err != nil {
		t.Error(err)
	}
}

// document is a configuration of about 1 kB.
func document(r *rand.Rand) []string {
	lines := make([]string, 40)
	for i := range lines {
		lines[i] = fmt.Sprintf("setting_%02d: value %06d", i, r.IntN(1e6))
	}
	return lines
}

func TestDeltas(t *testing.T) {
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
			t.Fatalf("round %d: %q became %q", round, old, got)
		}
		if len(delta) > 220 && len(now) > len(old)/2 {
			t.Errorf("round %d: a delta of %d bytes from\n%s\nto\n%s", round, len(delta), now, old)
		}
	}
}

func FuzzDelta(f *testing.F) {
	f.Add([]byte("the quick brown fox jumps over the lazy dog"), []byte("the quick brown cat jumps over the lazy dog"))
	f.Add(bytes.Repeat([]byte("ab"), 50), bytes.Repeat([]byte("ba"), 60))
	f.Add([]byte{}, []byte{1})
	f.Fuzz(func(t *testing.T, source, target []byte) {
		var d differ
		delta := d.delta(nil, source, target)
		if got, ok := applyDelta(delta, source, len(target)); !ok || !bytes.Equal(got, target) {
			t.Errorf("%q became %q by %q", target, got, delta)
		}
		size, ok := deltaSteps(target, len(source), func([]byte, int, int) {}) // of a stranger
		if got, same := applyDelta(target, source, min(size, 1<<20)); ok && size <= 1<<20 && (!same || len(got) != size) {
			t.Errorf("%q gives %q", target, got)
		}
	})
}

// BenchmarkHistory tells what 100 versions of 1,000 znodes of 1 kB take, and what a write costs.
func BenchmarkHistory(b *testing.B) {
	for _, random := range []bool{false, true} {
		b.Run(map[bool]string{false: "documents", true: "random"}[random], func(b *testing.B) {
			for range b.N {
				r := rand.New(rand.NewPCG(1, 1))
				d := keeping(b, 100, 128<<20, 0)
				_, _ = d.do(0, mk("/c", 0))
				docs := make([][]string, 1000)
				for i := range docs {
					docs[i] = document(r)
					_, _ = d.do(0, put(fmt.Sprint("/c/", i), strings.Join(docs[i], "\n")))
				}
				before := live()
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
							lines[r.IntN(len(lines))] = fmt.Sprintf("setting_xx: value %06d", r.IntN(1e6))
							text = strings.Join(lines, "\n")
						}
						_, _ = d.do(0, overwrite(fmt.Sprint("/c/", i), text))
					}
				}
				b.ReportMetric(float64(time.Since(began).Nanoseconds())/100_000, "ns/write")
				b.ReportMetric(float64(live()-before)/1e6, "MB")
				b.ReportMetric(float64(d.Stats().PastBytes)/1e6, "counted-MB")
				b.ReportMetric(float64(d.Stats().Versions), "versions")
				runtime.KeepAlive(d)
			}
		})
	}
}
