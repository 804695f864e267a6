package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// recordedTree is an in-memory tree that records its state after every transaction.
type recordedTree struct {
	t    *testing.T
	tree *memtier.Tier

	mu     sync.Mutex
	states []state // guarded by mu
}

// state holds the checksums of the subtree /a after one transaction.
type state struct {
	acked time.Time
	sums  map[string]uint64
}

func newRecordedTree(t *testing.T) *recordedTree {
	s := &recordedTree{t: t, tree: memtier.New(memtier.Options{})}
	t.Cleanup(s.tree.Close)
	s.do(create("/a"))
	return s
}

func create(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL}
}

func set(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: tiers.AnyVersion}
}

func remove(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

// do applies a transaction and records the resulting state.
func (s *recordedTree) do(ops ...tiers.Op) (tiers.Receipt, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := tiers.Do(s.t.Context(), s.tree, tiers.Txn{Ops: ops})
	if err != nil {
		return r, err
	}
	f, err := s.tree.Feed(tiers.FeedQuery{Path: "/a"})
	if err != nil {
		s.t.Fatal(err)
	}
	defer f.Close()
	b, err := f.Next(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	now := state{time.Now(), make(map[string]uint64)}
	for _, c := range b.Changes {
		now.sums[c.Path] = c.Sum()
	}
	s.states = append(s.states, now)
	return r, nil
}

// write makes a random change below /a, sometimes to several znodes atomically.
func (s *recordedTree) write(r *rand.Rand) {
	path := func() string { return fmt.Sprintf("/a/%d", r.IntN(30)) }
	p, q := path(), path()
	switch r.IntN(6) {
	case 0:
		_, _ = s.do(create(p)) // random operations may fail
	case 1:
		_, _ = s.do(create(p), create(p+"/x"), create(q))
	case 2:
		_, _ = s.do(remove(p + "/x"))
		_, _ = s.do(remove(p))
	case 3:
		_, _ = s.do(set(p, fmt.Sprint(r.Int())), set(q, "both"))
	default:
		_, _ = s.do(set(p, fmt.Sprint(r.Int())))
	}
}

// cacheChecker verifies that a cache exposes only committed states, in order, and does not
// understate its staleness.
type cacheChecker struct {
	s    *recordedTree
	c    *Copy
	last int // index of the last observed state
	seen int // number of distinct states observed
}

func (o *cacheChecker) check() {
	c := o.c
	c.mu.RLock()
	live, age := c.version > 0, c.m.clock.Now().Sub(c.fresh)
	now := make(map[string]uint64, len(c.nodes))
	for path, n := range c.nodes {
		now[path] = n.Change.Sum()
	}
	c.mu.RUnlock()
	if !live {
		return
	}
	fresh := time.Now().Add(-age)
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	for i := o.last; i < len(o.s.states); i++ {
		if !maps.Equal(o.s.states[i].sums, now) {
			continue
		}
		for i+1 < len(o.s.states) && maps.Equal(o.s.states[i+1].sums, now) {
			i++
		}
		if i > o.last {
			o.seen++
		}
		if o.last = i; i+1 < len(o.s.states) && o.s.states[i+1].acked.Before(fresh) {
			o.s.t.Errorf("%s reports staleness %v, but lacks state %d, which is %v old", c.path, age,
				i+1, time.Since(o.s.states[i+1].acked))
		}
		return
	}
	o.s.t.Errorf("cache of %d znodes matches no state from %d on: partial transaction or regression",
		len(now), o.last)
}

// events is a Watcher that records its events.
type events struct {
	mu  sync.Mutex
	all []string
}

func (e *events) Notify(ev tiers.Event) {
	e.mu.Lock()
	e.all = append(e.all, fmt.Sprint(ev.Type, " ", ev.Path, " ", string(ev.Data)))
	e.mu.Unlock()
}

func (e *events) take() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := e.all
	e.all = nil
	return all
}

// gatedSource fails its feeds while blocked, so that the changes made meanwhile arrive in one
// batch.
type gatedSource struct {
	tiers.Feeder
	blocked atomic.Bool
}

func (g *gatedSource) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := g.Feeder.Feed(q)
	return gatedFeed{f, g}, err
}

type gatedFeed struct {
	tiers.Feed
	g *gatedSource
}

func (f gatedFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.Feed.Next(ctx)
	if f.g.blocked.Load() {
		return nil, errBroken
	}
	return b, err
}

func TestWatchEventsAreDerivedFromCoalescedChanges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		source := &gatedSource{Feeder: s.tree}
		m := New(feedsOf(source), Options{})
		defer m.Close()
		var w events
		if m.AddWatch("/a", tiers.ScopeRecursive, &w) {
			t.Error("AddWatch() without a cache = true, want false")
		}
		if c := m.Keep("/a"); !c.Wait(t.Context()) || !m.AddWatch("/a", tiers.ScopeRecursive, &w) ||
			!m.AddWatch("/a", tiers.ScopePersistent, &w) {
			t.Fatal("failed to cache and watch /a")
		}
		for _, tt := range []struct {
			ops  [][]tiers.Op
			want []string
		}{
			{[][]tiers.Op{{create("/a/x"), create("/a/x/y")}},
				[]string{"NodeCreated /a/x ", "NodeCreated /a/x/y ", "NodeChildrenChanged /a "}},
			{[][]tiers.Op{{set("/a/x", "1")}, {set("/a/x", "2")}}, []string{"NodeDataChanged /a/x 2"}},
			{[][]tiers.Op{{set("/a/x", "3")}, {set("/a", "4")}, {set("/a/x/y", "5")}},
				[]string{"NodeDataChanged /a/x 3", "NodeDataChanged /a 4", "NodeDataChanged /a/x/y 5"}},
			{[][]tiers.Op{{remove("/a/x/y")}, {create("/a/x/y")}},
				[]string{"NodeDeleted /a/x/y ", "NodeCreated /a/x/y "}},
			{[][]tiers.Op{{remove("/a/x/y")}, {create("/a/x/y")}, {create("/a/x/z")}},
				[]string{"NodeDeleted /a/x/y ", "NodeCreated /a/x/y ", "NodeCreated /a/x/z "}},
			{[][]tiers.Op{{remove("/a/x/y"), remove("/a/x/z"), remove("/a/x")},
				{create("/a/x")}, {create("/a/x/z")}},
				[]string{"NodeDeleted /a/x/z ", "NodeDeleted /a/x/y ", "NodeDeleted /a/x ",
					"NodeCreated /a/x ", "NodeChildrenChanged /a ", "NodeCreated /a/x/z "}},
			{[][]tiers.Op{{remove("/a/x/z")}, {remove("/a/x")}},
				[]string{"NodeDeleted /a/x/z ", "NodeDeleted /a/x ", "NodeChildrenChanged /a "}},
			{[][]tiers.Op{{remove("/a")}}, []string{"NodeDeleted /a "}},
		} {
			source.blocked.Store(true)
			for _, ops := range tt.ops {
				if _, err := tiers.Do(t.Context(), s.tree, tiers.Txn{Ops: ops}); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
			source.blocked.Store(false)
			<-time.After(3 * time.Second)
			if got := w.take(); !slices.Equal(got, tt.want) {
				t.Errorf("events %q, want %q", got, tt.want)
			}
		}
	})
}

func TestReadHitsOnlyWhenCacheMatchesTree(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		for _, op := range []tiers.Op{create("/a/b"), create("/a/c"), create("/a/c/d"),
			set("/a/b", "1")} {
			if _, err := s.do(op); err != nil {
				t.Fatal(err)
			}
		}
		bob := []tiers.Identity{{Scheme: "digest", ID: "bob:x"}}
		secret := create("/a/c/bobs")
		secret.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: bob[0]}}
		if _, err := s.do(secret); err != nil {
			t.Fatal(err)
		}
		super := New(feedsOf(s.tree, superCaller()...), Options{})
		defer super.Close()
		plain := New(feedsOf(super), Options{}) // cannot read bob's znode
		defer plain.Close()
		for _, tt := range []struct {
			m       *Mirror
			path    string
			want    tiers.Want
			caller  []tiers.Identity
			ok      bool
			missing bool
		}{
			{super, "/a/b", tiers.WantData, nil, true, false},
			{super, "/a/c", tiers.WantChildren, nil, true, false},
			{super, "/a/none", tiers.WantData, nil, true, true},
			{super, "/a/c/none/deeper", tiers.WantStat, nil, true, true},
			{super, "/a/c/bobs", tiers.WantData, bob, true, false},
			{super, "/a/c/bobs", tiers.WantData, nil, false, false}, // denied by the ACL
			{super, "/a/b", tiers.WantACL, nil, false, false},
			{super, "/b", tiers.WantData, nil, false, false},
			{super, "a/b", tiers.WantData, nil, false, false},
			{plain, "/a/b", tiers.WantData, nil, true, false},
			{plain, "/a/c", tiers.WantChildren, nil, false, false}, // one child is hidden
			{plain, "/a/c/bobs", tiers.WantData, bob, false, false},
			{plain, "/a/b/none", tiers.WantData, nil, true, true},
		} {
			if c := tt.m.Keep("/a"); !c.Wait(t.Context()) {
				t.Fatal("the cache did not load")
			}
			q := tiers.Query{Path: tt.path, Want: tt.want, Caller: tt.caller}
			v, ok, err := tt.m.Read(&q)
			want, wantErr := s.tree.Read(t.Context(), q)
			v.Staleness = 0
			switch {
			case ok != tt.ok || errors.Is(err, tiers.ErrNoNode) != tt.missing:
				t.Errorf("Read(%s, Want %d) = hit %v, %v; want hit %v, missing %v",
					tt.path, tt.want, ok, err, tt.ok, tt.missing)
			case ok && (errors.Is(err, tiers.ErrNoNode) != errors.Is(wantErr, tiers.ErrNoNode) ||
				fmt.Sprint(v) != fmt.Sprint(want)):
				t.Errorf("Read(%s) = %+v, %v; want %+v, %v", tt.path, v, err, want, wantErr)
			}
		}
	})
}

func TestReadMissesUntilCacheReachesClientZxid(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		m := New(feedsOf(s.tree), Options{})
		defer m.Close()
		m.Keep("/a").Wait(t.Context())
		elsewhere, err := tiers.Do(t.Context(), s.tree, tiers.Txn{Ops: []tiers.Op{create("/b")}})
		if err != nil {
			t.Fatal(err)
		}
		m.up.Upstream.(*feedUpstream).seen.Store(int64(elsewhere.Zxid))
		read := func() bool {
			_, ok, err := m.Read(&tiers.Query{Path: "/a", AtLeast: elsewhere.Zxid})
			return ok && err == nil
		}
		if read() {
			t.Error("Read hit before the cache had reached the zxid")
		}
		<-time.After(time.Second)
		if !read() {
			t.Error("Read missed after a heartbeat confirmed the zxid")
		}
		txn := tiers.Txn{Ops: []tiers.Op{set("/a", "1")}}
		r, err := tiers.Do(t.Context(), s.tree, txn)
		if err != nil {
			t.Fatal(err)
		}
		shown, begun := make(chan struct{}), time.Now()
		addBarriers(m.allCopies(), writeBarrier(txn.Ops, &r, nil), func() { close(shown) })
		if <-shown; time.Since(begun) > 100*time.Millisecond {
			t.Errorf("the write reached the cache after %v, want at most 100ms", time.Since(begun))
		}
		if v, ok, _ := m.Read(&tiers.Query{Path: "/a", Want: tiers.WantData,
			AtLeast: r.Zxid}); !ok || string(v.Data) != "1" {
			t.Errorf("Read() after the write = %+v, want data 1", v)
		}
	})
}

// Idle caches are evicted unless they are watched or pinned. A subtree that exceeds the capacity is
// not cached.
func TestIdleAndOversizedCachesAreEvicted(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		for _, path := range []string{"/a/kept", "/a/used", "/a/watched", "/a/large", "/a/idle"} {
			if _, err := s.do(create(path), set(path, path)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.do(set("/a/large", string(make([]byte, 10_000)))); err != nil {
			t.Fatal(err)
		}
		m := New(feedsOf(s.tree), Options{Room: 9000})
		defer m.Close()
		if m.use("/a/large").Wait(t.Context()) {
			t.Error("a subtree larger than the capacity was cached")
		}
		<-time.After(time.Second)
		if m.use("/a/large") != nil {
			t.Error("the oversized subtree was retried immediately")
		}
		m.Keep("/a/kept")
		var w events
		for _, path := range []string{"/a/used", "/a/watched", "/a/idle"} {
			if !m.use(path).Wait(t.Context()) {
				t.Fatalf("the cache of %s did not load", path)
			}
		}
		m.AddWatch("/a/watched", tiers.ScopeData, &w)
		for range 20 {
			<-time.After(idleTime / 2)
			if _, ok, err := m.Read(&tiers.Query{Path: "/a/used"}); !ok || err != nil {
				t.Fatalf("Read(/a/used) = %v, %v; want a cache hit", ok, err)
			}
		}
		var left []string
		for _, c := range m.allCopies() {
			left = append(left, c.path)
		}
		if slices.Sort(left); !slices.Equal(left, []string{"/a/kept", "/a/used", "/a/watched"}) {
			t.Errorf("cached paths = %v, want /a/kept, /a/used and /a/watched", left)
		}
	})
}

func BenchmarkRead(b *testing.B) {
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	for _, path := range []string{"/services", "/services/api"} {
		if _, err := tiers.Do(b.Context(), tree, tiers.Txn{Ops: []tiers.Op{create(path)}}); err != nil {
			b.Fatal(err)
		}
	}
	var ops []tiers.Op
	for i := range 1000 {
		ops = append(ops, create(fmt.Sprintf("/services/api/i%d", i)))
	}
	if _, err := tiers.Do(b.Context(), tree, tiers.Txn{Ops: ops}); err != nil {
		b.Fatal(err)
	}
	m := New(feedsOf(tree), Options{})
	defer m.Close()
	m.Keep("/services/api").Wait(b.Context())
	for name, q := range map[string]tiers.Query{
		"data":     {Path: "/services/api/i500", Want: tiers.WantData},
		"children": {Path: "/services/api", Want: tiers.WantChildren},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, ok, err := m.Read(&q); !ok || err != nil {
					b.Fatalf("Read() = %v, %v; want a cache hit", ok, err)
				}
			}
		})
	}
}

func TestKeepDoesNotPinEnclosingOnDemandSubtree(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		if _, err := s.do(create("/a/kept")); err != nil {
			t.Fatal(err)
		}
		m := New(feedsOf(s.tree), Options{})
		defer m.Close()
		if !m.use("/a").Wait(t.Context()) || !m.Keep("/a/kept").Wait(t.Context()) {
			t.Fatal("the cache did not load")
		}
		<-time.After(5 * idleTime)
		if c := m.find("/a"); c != nil {
			t.Errorf("the idle subtree %s is still cached, want it evicted", c.path)
		}
		if _, ok, err := m.Read(&tiers.Query{Path: "/a/kept"}); !ok || err != nil {
			t.Errorf("Read(/a/kept) = %v, %v; want a cache hit", ok, err)
		}
	})
}
