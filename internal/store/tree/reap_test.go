package tree

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func (d *driver) has(path string) bool {
	_, err := d.Read(tiers.Query{Path: path})
	return err == nil
}

// candidatesBy schedules all candidates, and returns the unused and the expired ones.
func (t *Tree) candidatesBy(expired func(Lifetime) bool) (all []Candidate) {
	for class := range classes {
		t.Reschedule(class)
		for t.Schedule(class, func(l Lifetime) time.Duration {
			if class == Unused || expired(l) {
				return 0
			}
			return 1
		}) {
		}
		due, _ := t.Due(class, 0, math.MaxInt)
		all = append(all, due...)
	}
	return all
}

func (t *Tree) dueBy(expired func(Lifetime) bool) (due []Reaping) {
	for _, c := range t.candidatesBy(expired) {
		due = append(due, c.Reaping)
	}
	return due
}

// dueAt returns the sorted paths that are due for deletion at the given time.
func (d *driver) dueAt(at int64) (paths []string) {
	for _, r := range d.dueBy(d.expiredAt(at)) {
		paths = append(paths, r.Path)
	}
	slices.Sort(paths)
	return paths
}

func TestReapDeletesOnlyZnodesThatAreStillDue(t *testing.T) {
	d := newDriver(t)
	ttl := createWithPath("/ttl", tiers.PersistentTTL)
	ttl.TTL = 100 * time.Millisecond
	d.must(0, createWithPath("/c", tiers.Container), createWithPath("/used", tiers.Container),
		createWithPath("/used/x", 0), createWithPath("/kept",
			tiers.Container), createWithPath("/kept/x", 0), createWithPath("/plain", 0), ttl)
	made := d.at
	if got := d.dueAt(made + 100); got != nil {
		t.Errorf("due at the end of the TTL = %v, want none", got)
	}
	if got := d.dueAt(made + 101); !slices.Equal(got, []string{"/ttl"}) {
		t.Errorf("due after the TTL = %v, want [/ttl]", got)
	}
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/used/x", Version: -1})
	if got := d.dueAt(0); !slices.Equal(got, []string{"/used"}) {
		t.Errorf("due after emptying a container = %v, want [/used]", got)
	}
	proposed := d.dueBy(d.expiredAt(made + 101))

	// Change the znodes in different ways between the proposal and its application.
	d.must(0, createWithPath("/used/x", 0), createWithPath("/ttl/x", 0))
	z := d.Zxid()
	d.Reap(made+101, 0, proposed)
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/ttl/x", Version: -1},
		tiers.Op{Kind: tiers.OpDelete, Path: "/used/x", Version: -1})
	d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/ttl", Version: -1}) // restarts the TTL
	d.Reap(d.at, 0, proposed)
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/ttl", Version: -1}, ttl)
	d.Reap(d.at+1000, 0, []Reaping{proposed[slices.IndexFunc(proposed,
		func(r Reaping) bool { return r.Path == "/ttl" })], {"/plain", 1}, {"/", 0}, {"/none", 0}, {"", 0}})
	if !d.has("/ttl") || d.has("/used") || !d.has("/c") || !d.has("/kept") || !d.has("/plain") {
		t.Errorf("/ttl exists = %v, /used exists = %v; want only /used deleted",
			d.has("/ttl"), d.has("/used"))
	}
	if got := d.Zxid() - z; got != 4 {
		t.Errorf("zxid advanced by %d, want 4", got)
	}

	// Reap uses the log's time, which never decreases.
	d.at = made + 10_000
	due := d.dueBy(d.expiredAt(0))
	watcher := &eventLog{}
	d.Hub().Add("/", tiers.ScopeRecursive, watcher)
	d.Reap(0, 0, due)
	if want := fmt.Sprint("NodeDeleted /ttl ", d.Zxid()); d.has("/ttl") ||
		!slices.Equal(watcher.events, []string{want}) {
		t.Errorf("events = %v, want %s", watcher.events, want)
	}
}

// The queues stay correct across failed transactions, writes, deletes and restores.
func TestCandidatesTrackZnodes(t *testing.T) {
	d := newDriver(t)
	const n = scheduleLimit + 10
	for i := range n {
		c := fmt.Sprintf("/c%d", i)
		d.must(0, createWithPath(c, tiers.Container), createWithPath(c+"/x", 0),
			tiers.Op{Kind: tiers.OpDelete, Path: c + "/x", Version: -1})
	}
	if got := len(d.dueAt(0)); got != n {
		t.Errorf("%d znodes are due, want %d", got, n)
	}
	for i := 0; i < n; i += 2 {
		d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: fmt.Sprintf("/c%d", i), Version: -1})
	}
	d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/c1", Version: -1})
	if _, err := d.do(0, createWithPath("/new", tiers.Container),
		tiers.Op{Kind: tiers.OpDelete, Path: "/c3", Version: -1}, tiers.Op{Kind: tiers.OpCheck,
			Path: "/none"}); err == nil {
		t.Error("multi with a failing check succeeded, want an error")
	}
	want := d.dueAt(0)
	if len(want) != n/2 || d.Candidates(Unused) != n/2 {
		t.Errorf("%d znodes are due and %d are indexed, want %d",
			len(want), d.Candidates(Unused), n/2)
	}
	back := &driver{Tree: New(), t: t}
	if err := back.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	if got := back.dueAt(0); !slices.Equal(got, want) {
		t.Errorf("after Restore, %d znodes are due, want %d", len(got), len(want))
	}
}

// due reports whether the znode is due for deletion.
func (z *modelZnode) due(at int64) bool {
	switch z.mode {
	case tiers.Container, tiers.ContainerSequential:
		return z.stat.NumChildren == 0 && z.created > 0
	case tiers.PersistentTTL, tiers.PersistentSequentialTTL:
		return z.stat.NumChildren == 0 && at-z.stat.Mtime > z.ttl
	}
	return false
}

func (m *model) holdsGrant(path string) bool {
	z := m.znodes[path]
	return z.created > 0 && z.stat.Aversion > 0 &&
		!slices.Equal(z.acl, m.znodes[tiers.ParentPath(path)].acl)
}

// reap proposes every znode for deletion, in the tree and in the model. Only those that are due
// must be deleted, in the proposed order.
func (m *model) reap(t *testing.T, tr *Tree, at int64, when string) (n int) {
	var all []Reaping
	candidates := map[Reaping]bool{}
	m.at = max(m.at, at)
	for _, path := range slices.Sorted(maps.Keys(m.znodes)) {
		z := m.znodes[path]
		all = append(all, Reaping{path, z.stat.Czxid + 1}, Reaping{path, z.stat.Czxid})
		if z.due(m.at) {
			candidates[Reaping{path, z.stat.Czxid}] = true
		}
	}
	due := tr.dueBy(tr.expiredAt(at))
	if len(due) != len(candidates) {
		t.Fatalf("%s: Due = %v, want %v", when, due, candidates)
	}
	for _, r := range due {
		if !candidates[r] {
			t.Fatalf("%s: Due returned %v, which is not due in the model", when, r)
		}
	}
	watcher := &eventLog{}
	watcher.arm(tr, m, nil)
	tr.Reap(at, 0, append(all, all...))
	tr.Hub().Remove("", tiers.ScopeAny, watcher)
	for _, r := range append(all, all...) {
		if z, ok := m.znodes[r.Path]; ok && z.stat.Czxid == r.Czxid && z.due(m.at) &&
			(tr.Level() < Level5 || !m.holdsGrant(r.Path)) {
			m.zxid++
			m.author, m.note = callerNames(&tiers.Txn{}), ""
			m.remove(r.Path)
			n++
		}
	}
	if !slices.Equal(watcher.events, m.events) {
		t.Fatalf("%s: events of Reap =\n%v, want\n%v", when, watcher.events, m.events)
	}
	m.events = nil
	return n
}

// expiredAt returns the rule that Reap applies at the given time if it has no zxid.
func (t *Tree) expiredAt(at int64) func(Lifetime) bool { return byMtime(max(at, t.At())) }

func TestReapAsOfSkipsRenewedZnode(t *testing.T) {
	d := newDriver(t)
	d.Raise(Level4)
	for _, path := range []string{"/idle", "/renewed"} {
		op := createWithPath(path, tiers.PersistentTTL)
		op.TTL = time.Hour
		d.must(0, op)
	}
	asOf := d.Zxid()
	due := d.dueBy(func(Lifetime) bool { return true })
	d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: "/renewed", Version: -1})
	d.Reap(d.at, asOf, due)
	if d.has("/idle") || !d.has("/renewed") {
		t.Errorf("/idle exists = %t, /renewed exists = %t; want only /renewed",
			d.has("/idle"), d.has("/renewed"))
	}
}

func TestRewindKeepsOrderOfReleases(t *testing.T) {
	const dir = tiers.OwnPath + "/releases"
	d := newDriver(t)
	d.at = 1 << 30
	d.must(0, createWithPath(tiers.OwnPath, 0), createWithPath(dir, 0), createWithPath(dir+"/1", 0))
	ahead := d.At()
	d.Raise(Level4)
	d.Rewind(1000)
	r, err := d.Apply(1000, Origin{Member: 9, Incarnation: 1}, 1, &tiers.Txn{
		Caller: []tiers.Identity{{Scheme: "super"}},
		Ops:    []tiers.Op{createWithPath(dir+"/2", 0), createWithPath("/plain", 0)},
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []int64{ahead, 1000} {
		if x := r.Results[i]; x.Stat.Ctime != want {
			t.Errorf("ctime of %s = %d, want %d", x.Path, x.Stat.Ctime, want)
		}
	}
}
