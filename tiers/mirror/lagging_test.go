package mirror

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/mirror/disk"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// changing is first one tree, and then another one, which knows nothing of positions in the first.
type changing struct {
	trees [2]*memtier.Tier
	at    atomic.Int32
	fresh [2]atomic.Int64 // how old the trees are at most
}

func (c *changing) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	i := c.at.Load()
	q.From = nil
	f, err := c.trees[i].Feed(q)
	return &aged{f, c, i}, err
}

var errBroken = errors.New("broken")

type aged struct {
	tiers.Feed
	of *changing
	i  int32
}

func (a *aged) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := a.Feed.Next(ctx)
	if err != nil || a.of.at.Load() != a.i {
		return nil, errBroken
	}
	return &tiers.Batch{
		Renewed: b.Renewed, RenewAll: b.RenewAll, Changes: b.Changes, Complete: b.Complete,
		At: b.At, Sum: b.Sum, Whole: b.Whole,
		Fresh: b.Fresh.Add(-time.Duration(a.of.fresh[a.i].Load())),
	}, nil
}

// A copy whose source changes waits for one that lags, in the replicated tree and in others. What
// has changed last can be an ACL, which no zxid tells, or all that there was.
func TestSourceThatLags(t *testing.T) {
	acl := tiers.Op{Kind: tiers.OpSetACL, Path: "/a/x", Version: tiers.AnyVersion}
	acl.ACL = []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
	for _, last := range [][]tiers.Op{
		{acl}, {set("/a/x", "new")}, {remove("/a/x")}, {create("/a/y")},
		{remove("/a/x"), remove("/a")},
	} {
		for _, replicated := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				var c changing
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
				m := New(Config{Source: &c, Replicated: func(string) bool { return replicated }})
				defer m.Close()
				x := m.Keep("/a")
				if !x.Wait(t.Context()) {
					t.Fatal("no state")
				}
				do(0, last...)
				<-time.After(100 * time.Millisecond)
				sum := func() uint64 {
					x.mu.RLock()
					defer x.mu.RUnlock()
					return x.sum
				}
				want := sum()
				c.fresh[1].Store(int64(time.Hour))
				c.at.Store(1)
				for range 30 {
					if <-time.After(100 * time.Millisecond); sum() != want {
						t.Fatalf("back before %v (replicated: %v)", last, replicated)
					}
				}
				<-time.After(readBarrierTimeout)
				if age, _ := x.Fresh(); (sum() == want) != replicated || !replicated &&
					age < time.Hour {
					t.Errorf("what it shows while the source stays behind: %v (replicated: %v), %v old", last, replicated, age)
				}
				do(1, last...)
				do(1, create("/later"))
				c.fresh[1].Store(0)
				<-time.After(time.Second)
				if age, _ := x.Fresh(); sum() != want || age > time.Second {
					t.Errorf("it does not follow the new source: %v old", age)
				}
			})
		}
	}
}

// That there is nothing may be so again and again: a source that has nothing either may lag.
func TestSourceOfNothingLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c changing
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
		m := New(Config{Source: &c})
		defer m.Close()
		if !m.Keep("/a").Wait(t.Context()) {
			t.Fatal("no state")
		}
		var heard events
		m.AddWatch("/a", tiers.ScopePersistent, &heard)
		do(0, create("/a"))
		do(0, remove("/a"))
		c.fresh[1].Store(int64(time.Hour))
		c.at.Store(1)
		<-time.After(time.Second)
		do(1, create("/a"))
		do(1, remove("/a"))
		if all := heard.take(); len(all) != 2 {
			t.Errorf("what was seen before comes again: %q", all)
		}
	})
}

// apart feeds what is inside from another tree than the rest, and later.
type apart struct{ rest, inside changing }

func (a *apart) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.Path != "/a/b" {
		return a.rest.Feed(q)
	}
	<-time.After(100 * time.Millisecond)
	return a.inside.Feed(q)
}

// A copy inside another one begins when it has all that the other one has shown.
func TestSourceOfInnerCopyLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a apart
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
		a.inside.trees = a.rest.trees
		a.inside.at.Store(1)
		a.inside.fresh[1].Store(int64(time.Hour))
		m := New(Config{Source: &a})
		defer m.Close()
		m.Keep("/a/b")
		var heard events
		if !m.Keep("/a").Wait(t.Context()) || !m.AddWatch("/a", tiers.ScopeRecursive, &heard) {
			t.Fatal("no state")
		}
		do(0, "/a/b/c")
		<-time.After(time.Second)
		q := tiers.Query{Path: "/a/b/c"}
		if _, ok, err := m.Read(&q, Need{}); !ok || err != nil {
			t.Errorf("its watchers know it, and it reads %v, %v", ok, err)
		}
		do(1, "/a/b/c")
		synctest.Wait() // a heartbeat from before the write must not be reported as fresh
		a.inside.fresh[1].Store(0)
		<-time.After(time.Second)
		if _, ok, err := m.Read(&q, Need{}); !ok || err != nil {
			t.Errorf("the copy inside has not begun: %v, %v", ok, err)
		}
		if all := heard.take(); len(all) != 1 {
			t.Errorf("a watcher hears of %q", all)
		}
	})
}

// What the disk has of a copy does not count where a copy around it has told more.
func TestDiskOfInnerCopy(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		up := newDistant(t, "one")
		up.do(t, create("/a"), create("/a/b"), set("/a/b", "old"))
		start := func(source tiers.Feeder) (m *Mirror, stop func()) {
			d, err := disk.Open(disk.Config{
				Dir: dir, Who: func() string { return "web" }, Members: []string{"m:1"},
				Logger: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatal(err)
			}
			home := disk.Cluster{Name: "one", Who: "web", Members: []string{"m:1"}}
			m = New(Config{
				Source: source, Disk: d, Cut: up.Cut, Home: func() disk.Cluster { return home },
			})
			return m, func() {
				if m.Close(); d.Close() != nil {
					t.Error("the disk is not released")
				}
			}
		}
		m, stop := start(up)
		m.Keep("/a/b").Wait(t.Context())
		stop()
		up.do(t, set("/a/b", "new"))
		m, stop = start(except{up, "/a/b"})
		defer stop()
		inner := m.Keep("/a/b")
		if !m.Keep("/a").Wait(t.Context()) {
			t.Fatal("no state")
		}
		up.cut.Store(true)
		<-time.After(3 * time.Second)
		v, ok, err := m.Read(&tiers.Query{Path: "/a/b", Want: tiers.WantData}, Need{})
		if !ok || string(v.Data) != "new" || inner.isReady() {
			t.Errorf("it reads %q, %v, %v", v.Data, ok, err)
		}
	})
}

// except feeds all but one path.
type except struct {
	tiers.Feeder
	path string
}

func (e except) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.Path == e.path {
		return nil, errBroken
	}
	return e.Feeder.Feed(q)
}
