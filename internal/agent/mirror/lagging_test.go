package mirror

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// switchableSource serves feeds from one of two independent trees. It ignores resume positions.
type switchableSource struct {
	trees    [2]*memtier.Tier
	active   atomic.Int32
	extraAge [2]atomic.Int64 // staleness added to each tree's batches
}

func (c *switchableSource) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	i := c.active.Load()
	q.From = nil
	f, err := c.trees[i].Feed(q)
	return &agedFeed{f, c, i}, err
}

var errBroken = errors.New("broken")

type agedFeed struct {
	tiers.Feed
	source *switchableSource
	i      int32
}

func (a *agedFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := a.Feed.Next(ctx)
	if err != nil || a.source.active.Load() != a.i {
		return nil, errBroken
	}
	return &tiers.Batch{
		Renewed: b.Renewed, RenewAll: b.RenewAll, Changes: b.Changes, Complete: b.Complete,
		At: b.At, Sum: b.Sum, Whole: b.Whole,
		Fresh: b.Fresh.Add(-time.Duration(a.source.extraAge[a.i].Load())),
	}, nil
}

// After failing over to a lagging source, a cache waits for it to catch up: indefinitely for the
// replicated tree, and up to a timeout otherwise. The missing change may be an ACL update, which
// has no zxid in Stat, or the deletion of the whole subtree.
func TestCacheDoesNotRegressOnLaggingSource(t *testing.T) {
	acl := tiers.Op{Kind: tiers.OpSetACL, Path: "/a/x", Version: tiers.AnyVersion}
	acl.ACL = []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
	for _, last := range [][]tiers.Op{
		{acl}, {set("/a/x", "new")}, {remove("/a/x")}, {create("/a/y")},
		{remove("/a/x"), remove("/a")},
	} {
		for _, replicated := range []bool{true, false} {
			faketime.Test(t, func(t *testing.T) {
				var c switchableSource
				do := func(i int, ops ...tiers.Op) {
					t.Helper()
					txn := tiers.Txn{Ops: ops, Caller: []tiers.Identity{{Scheme: "super"}}}
					if _, err := tiers.Do(t.Context(), c.trees[i], txn); err != nil {
						t.Fatal(err)
					}
				}
				for i := range c.trees {
					c.trees[i] = memtier.New(memtier.Options{})
					defer c.trees[i].Close()
					do(i, create("/a"))
					do(i, create("/a/x"))
				}
				up := feedsOf(&c)
				up.eventual = !replicated
				m := New(up, Options{})
				defer m.Close()
				x := m.Keep("/a")
				if !x.Wait(t.Context()) {
					t.Fatal("the cache did not load")
				}
				do(0, last...)
				<-time.After(100 * time.Millisecond)
				sum := func() uint64 {
					x.mu.RLock()
					defer x.mu.RUnlock()
					return x.sum
				}
				want := sum()
				c.extraAge[1].Store(int64(time.Hour))
				c.active.Store(1)
				for range 30 {
					if <-time.After(100 * time.Millisecond); sum() != want {
						t.Fatalf("the cache reverted to the state before %v (replicated: %v)",
							last, replicated)
					}
				}
				<-time.After(readBarrierTimeout)
				if age, _ := x.Fresh(); (sum() == want) != replicated || !replicated &&
					age < time.Hour {
					t.Errorf("%v (replicated: %v): age = %v; want the state kept if replicated, otherwise replaced and an hour old",
						last, replicated, age)
				}
				do(1, last...)
				do(1, create("/later"))
				c.extraAge[1].Store(0)
				<-time.After(time.Second)
				if age, _ := x.Fresh(); sum() != want || age > time.Second {
					t.Errorf("age = %v, want the new source's state and at most 1s", age)
				}
			})
		}
	}
}

// A missing root looks the same before its creation and after its deletion, so equal empty states
// do not prove that the new source has caught up.
func TestEmptyCacheDoesNotReplayEventsFromLaggingSource(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var c switchableSource
		do := func(i int, op tiers.Op) {
			t.Helper()
			if _, err := tiers.Do(t.Context(), c.trees[i],
				tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
			<-time.After(100 * time.Millisecond)
		}
		for i := range c.trees {
			c.trees[i] = memtier.New(memtier.Options{})
			defer c.trees[i].Close()
		}
		m := New(feedsOf(&c), Options{})
		defer m.Close()
		if !m.Keep("/a").Wait(t.Context()) {
			t.Fatal("the cache did not load")
		}
		var watcher events
		m.AddWatch("/a", tiers.ScopePersistent, &watcher)
		do(0, create("/a"))
		do(0, remove("/a"))
		c.extraAge[1].Store(int64(time.Hour))
		c.active.Store(1)
		<-time.After(time.Second)
		do(1, create("/a"))
		do(1, remove("/a"))
		if all := watcher.take(); len(all) != 2 {
			t.Errorf("events = %q, want one creation and one deletion", all)
		}
	})
}

// splitSource serves /a/b from a separate source, after a delay.
type splitSource struct{ rest, inner switchableSource }

func (a *splitSource) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.Path != "/a/b" {
		return a.rest.Feed(q)
	}
	<-time.After(100 * time.Millisecond)
	return a.inner.Feed(q)
}

// A nested cache takes over only once it has every change that the outer cache has exposed.
func TestNestedCacheWaitsForLaggingSource(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var a splitSource
		for i := range a.rest.trees {
			a.rest.trees[i] = memtier.New(memtier.Options{})
			defer a.rest.trees[i].Close()
		}
		do := func(i int, path string) {
			t.Helper()
			txn := tiers.Txn{Ops: []tiers.Op{create(path)}}
			if _, err := tiers.Do(t.Context(), a.rest.trees[i], txn); err != nil {
				t.Fatal(err)
			}
		}
		for _, path := range []string{"/a", "/a/b"} {
			do(0, path)
			do(1, path)
		}
		a.inner.trees = a.rest.trees
		a.inner.active.Store(1)
		a.inner.extraAge[1].Store(int64(time.Hour))
		m := New(feedsOf(&a), Options{})
		defer m.Close()
		m.Keep("/a/b")
		var watcher events
		if !m.Keep("/a").Wait(t.Context()) || !m.AddWatch("/a", tiers.ScopeRecursive, &watcher) {
			t.Fatal("failed to cache and watch /a")
		}
		do(0, "/a/b/c")
		<-time.After(time.Second)
		q := tiers.Query{Path: "/a/b/c"}
		if _, ok, err := m.Read(&q); !ok || err != nil {
			t.Errorf("Read() while the nested source lags = %v, %v; want a cache hit", ok, err)
		}
		do(1, "/a/b/c")
		synctest.Wait() // a heartbeat from before the write must not be reported as fresh
		a.inner.extraAge[1].Store(0)
		<-time.After(time.Second)
		if _, ok, err := m.Read(&q); !ok || err != nil {
			t.Errorf("Read() after the nested source caught up = %v, %v; want a cache hit", ok, err)
		}
		if all := watcher.take(); len(all) != 1 {
			t.Errorf("events = %q, want exactly one", all)
		}
	})
}

func TestNestedCacheIgnoresDiskStateOlderThanOuterCache(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"), create("/a/b"), set("/a/b", "old"))
		start := func(source tiers.Feeder) (m *Mirror, stop func()) {
			d, err := disk.Open(disk.Config{
				Dir: dir, Who: func() string { return "web" }, Members: []string{"m:1"},
				Logger: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatal(err)
			}
			feeds := feedsOf(source)
			feeds.cluster, feeds.cut = "one", up.Cut
			m = New(feeds, Options{Disk: d})
			return m, func() {
				if m.Close(); d.Close() != nil {
					t.Error("failed to close the disk cache")
				}
			}
		}
		m, stop := start(up)
		m.Keep("/a/b").Wait(t.Context())
		stop()
		up.do(t, set("/a/b", "new"))
		m, stop = start(excludingSource{up, "/a/b"})
		defer stop()
		inner := m.Keep("/a/b")
		if !m.Keep("/a").Wait(t.Context()) {
			t.Fatal("the cache did not load")
		}
		up.disconnected.Store(true)
		<-time.After(3 * time.Second)
		v, ok, err := m.Read(&tiers.Query{Path: "/a/b", Want: tiers.WantData})
		if !ok || string(v.Data) != "new" || inner.isReady() {
			t.Errorf("Read() = %q, %v, %v; want the new data from the outer cache", v.Data, ok, err)
		}
	})
}

// excludingSource fails feeds of one path.
type excludingSource struct {
	tiers.Feeder
	path string
}

func (e excludingSource) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.Path == e.path {
		return nil, errBroken
	}
	return e.Feeder.Feed(q)
}
