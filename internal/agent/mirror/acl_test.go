package mirror

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// Downstream clients may be allowed to read znodes that ACLs hide from this cache. A cache that
// lacks such znodes serves no feeds and accepts no watches that would miss them.
func TestCacheWithHiddenZnodesRefusesFeedsAndWatches(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		web, db := tiers.Identity{Scheme: "x509", ID: "CN=web"},
			tiers.Identity{Scheme: "x509", ID: "CN=db"}
		m := New(feedsOf(s.tree, web), Options{})
		defer m.Close()
		createFor := func(path string, owner tiers.Identity) {
			t.Helper()
			op := create(path)
			op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}
			if _, err := s.do(op); err != nil {
				t.Fatal(err)
			}
		}
		createFor("/a/web", web)
		if !m.Keep("/a").Wait(t.Context()) {
			t.Fatal("the cache did not load")
		}
		q := tiers.FeedQuery{Path: "/a", Caller: []tiers.Identity{db}}
		feed := func() tiers.Feed {
			t.Helper()
			f, err := m.Feed(q)
			if err != nil {
				t.Fatal(err)
			}
			return f
		}
		f := feed()
		defer f.Close()
		if b, err := f.Next(t.Context()); err != nil || len(b.Changes) != 1 || b.Whole {
			t.Fatalf("Next() = %+v, %v; want only /a, marked as partial", b, err)
		}
		if !m.AddWatch("/a", tiers.ScopeRecursive, new(events)) {
			t.Error("AddWatch() on a complete cache = false, want true")
		}

		createFor("/a/db", db)
		written := time.Now()
		for {
			b, err := f.Next(t.Context())
			if errors.Is(err, tiers.ErrUnavailable) {
				break
			}
			if err != nil || b.Fresh.After(written) {
				t.Fatalf("Next() = %+v, %v; want no batch fresher than the hidden write", b, err)
			}
		}
		again := feed()
		defer again.Close()
		if b, err := again.Next(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Next() on an incomplete cache = %+v, %v; want ErrUnavailable", b, err)
		}
		if m.AddWatch("/a", tiers.ScopeRecursive, new(events)) {
			t.Error("AddWatch() on an incomplete cache = true, want false")
		}

		if _, err := s.do(remove("/a/db")); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		last := feed()
		defer last.Close()
		if b, err := last.Next(t.Context()); err != nil || len(b.Changes) != 1 {
			t.Errorf("Next() after deleting the hidden znode = %+v, %v; want one change", b, err)
		}
	})
}

// With Config.Own, a read without a caller uses the identity of the cache.
func TestReadWithoutCallerUsesCacheIdentity(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		web := tiers.Identity{Scheme: "x509", ID: "CN=web"}
		op := create("/a/web")
		op.ACL = []tiers.ACL{{Perms: tiers.PermRead, Who: web}}
		if _, err := s.do(op); err != nil {
			t.Fatal(err)
		}
		for _, own := range []bool{true, false} {
			m := New(feedsOf(s.tree, web), Options{Own: own})
			if !m.Keep("/a").Wait(t.Context()) {
				t.Fatal("the cache did not load")
			}
			q := tiers.Query{Path: "/a/web", Want: tiers.WantData}
			if _, ok, err := m.Read(&q); ok != own || err != nil {
				t.Errorf("Own = %v: Read() = hit %v, %v; want a hit only with Own", own, ok, err)
			}
			// An explicit caller does not inherit that identity.
			q.Caller = []tiers.Identity{tiers.Anyone}
			if v, _, err := m.Read(&q); !errors.Is(err, tiers.ErrNoAuth) ||
				v.Stat.Czxid != 0 {
				t.Errorf("Own = %v: Read() as anyone = %+v, %v; want ErrNoAuth", own, v, err)
			}
			for path, want := range map[string]tiers.Want{"/a": tiers.WantData, "/a/web": tiers.WantStat} {
				q.Path, q.Want = path, want
				if _, _, err := m.Read(&q); err != nil {
					t.Errorf("Own = %v: Read(%s, %v) as anyone = %v, want no error", own, path, want, err)
				}
			}
			m.Close()
		}
	})
}

func TestCacheServesOnlyCallersWithReadPermission(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		relay, web := tiers.Identity{Scheme: "x509", ID: "CN=relay"},
			tiers.Identity{Scheme: "x509", ID: "CN=web"}
		for perms := range tiers.PermAll + 1 {
			op := create(fmt.Sprint("/a/", int(perms)))
			op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: relay}, {Perms: perms, Who: web}}
			if _, err := s.do(op); err != nil {
				t.Fatal(err)
			}
		}
		m := New(feedsOf(s.tree, relay), Options{})
		defer m.Close()
		if !m.Keep("/a").Wait(t.Context()) {
			t.Fatal("the cache did not load")
		}
		for perms := range tiers.PermAll + 1 {
			for _, want := range []tiers.Want{tiers.WantStat, tiers.WantData, tiers.WantChildren} {
				q := tiers.Query{
					Path: fmt.Sprint("/a/", int(perms)), Want: want, Caller: []tiers.Identity{web},
				}
				_, hit, err := m.Read(&q)
				if allowed := perms&tiers.PermRead != 0; hit != allowed || err != nil {
					t.Errorf("Read(%v) with permissions %05b = hit %v, %v; want hit %v",
						want, perms, hit, err, allowed)
				}
			}
		}
	})
}

type eventQueue chan tiers.Event

func (q eventQueue) Notify(e tiers.Event) { q <- e }

// Servers use the ACL of an event to decide which clients may receive it.
func TestCachedEventsCarryACLOfTheirZnode(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		m := New(feedsOf(s.tree, superCaller()...), Options{})
		defer m.Close()
		events := make(eventQueue, 10)
		if !m.Keep("/a").Wait(t.Context()) || !m.AddWatch("/a", tiers.ScopeRecursive, events) {
			t.Fatal("the cache did not load, or refused the watch")
		}
		writeOnly := create("/a/x")
		writeOnly.ACL = []tiers.ACL{{Perms: tiers.PermWrite, Who: tiers.Anyone}}
		for _, op := range []tiers.Op{writeOnly, set("/a/x", "secret"), remove("/a/x")} {
			if _, err := s.do(op); err != nil {
				t.Fatal(err)
			}
			select {
			case e := <-events:
				if !slices.Equal(e.ACL, writeOnly.ACL) {
					t.Errorf("ACL of %v %s = %v, want %v", e.Type, e.Path, e.ACL, writeOnly.ACL)
				}
			case <-time.After(time.Second):
				t.Fatalf("%v fired no event, want one", op.Kind)
			}
		}
	})
}

// ACLs do not hide names, so the member must answer.
func TestCacheDoesNotListDirectoryWithHiddenChild(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s, hidden := newRecordedTree(t), create("/a/hidden")
		hidden.ACL = []tiers.ACL{{Perms: tiers.PermWrite, Who: tiers.Anyone}}
		if _, err := s.do(hidden); err != nil {
			t.Fatal(err)
		}
		m := New(feedsOf(s.tree), Options{})
		defer m.Close()
		if !m.Keep("/a").Wait(t.Context()) {
			t.Fatal("the cache did not load")
		}
		for _, q := range []tiers.Query{{Path: "/a", Want: tiers.WantChildren}, {Path: hidden.Path}} {
			if v, hit, err := m.Read(&q); hit {
				t.Errorf("Read(%s) = %v, %v from the cache; want a miss", q.Path, v.Children, err)
			}
		}
	})
}

// Diverged replicas can give different ACLs the same Stat.
func TestZnodesWithDifferentACLsAreNotEqual(t *testing.T) {
	acls := new(acltable.Table)
	open := newNode(&tiers.Change{Path: "/a"}, acls, acls)
	closed := newNode(&tiers.Change{Path: "/a", ACL: []tiers.ACL{{Who: tiers.Anyone}}}, acls, acls)
	if open.equal(closed) {
		t.Error("equal = true for znodes with different ACLs, want false")
	}
}
