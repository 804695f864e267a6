package mirror

import (
	"errors"
	"testing"
	"time"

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
		m := New(Config{Source: s.tree, Caller: []tiers.Identity{web}})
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
			m := New(Config{Source: s.tree, Caller: []tiers.Identity{web}, Own: own})
			if !m.Keep("/a").Wait(t.Context()) {
				t.Fatal("the cache did not load")
			}
			q := tiers.Query{Path: "/a/web", Want: tiers.WantData}
			if _, ok, err := m.Read(&q, Need{}); ok != own || err != nil {
				t.Errorf("Own = %v: Read() = hit %v, %v; want a hit only with Own", own, ok, err)
			}
			// An explicit caller does not inherit that identity.
			q.Caller = []tiers.Identity{tiers.Anyone}
			if v, _, err := m.Read(&q, Need{}); !errors.Is(err, tiers.ErrNoAuth) ||
				v.Stat.Czxid != 0 {
				t.Errorf("Own = %v: Read() as anyone = %+v, %v; want ErrNoAuth", own, v, err)
			}
			m.Close()
		}
	})
}
