package mirror

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Others may see what is hidden from this program: a copy that lacks something feeds nobody, and
// arms no watches that would miss it.
func TestHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStory(t)
		web, db := tiers.Identity{Scheme: "x509", ID: "CN=web"},
			tiers.Identity{Scheme: "x509", ID: "CN=db"}
		m := New(Config{Source: s.tree, Caller: []tiers.Identity{web}})
		defer m.Close()
		only := func(path string, who tiers.Identity) {
			t.Helper()
			op := create(path)
			op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: who}}
			if _, err := s.do(op); err != nil {
				t.Fatal(err)
			}
		}
		only("/a/web", web)
		if !m.Keep("/a").Wait(t.Context()) {
			t.Fatal("the copy has no state")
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
			t.Fatalf("%+v, %v: want /a without what is for others", b, err)
		}
		if !m.AddWatch("/a", tiers.ScopeRecursive, new(events)) {
			t.Error("no watch in a copy that has everything")
		}

		only("/a/db", db)
		written := time.Now()
		for {
			b, err := f.Next(t.Context())
			if errors.Is(err, tiers.ErrUnavailable) {
				break
			}
			if err != nil || b.Fresh.After(written) {
				t.Fatalf("it claims to have what it lacks: %+v, %v", b, err)
			}
		}
		again := feed()
		defer again.Close()
		if b, err := again.Next(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("%+v, %v from a copy that lacks something", b, err)
		}
		if m.AddWatch("/a", tiers.ScopeRecursive, new(events)) {
			t.Error("a watch in a copy that lacks something")
		}

		if _, err := s.do(remove("/a/db")); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		last := feed()
		defer last.Close()
		if b, err := last.Next(t.Context()); err != nil || len(b.Changes) != 1 {
			t.Errorf("%+v, %v from a copy that has everything again", b, err)
		}
	})
}

// Who reads through a program has its rights, where the source knows it by its own identity.
func TestOwnRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStory(t)
		web := tiers.Identity{Scheme: "x509", ID: "CN=web"}
		op := create("/a/web")
		op.ACL = []tiers.ACL{{Perms: tiers.PermRead, Who: web}}
		if _, err := s.do(op); err != nil {
			t.Fatal(err)
		}
		for _, own := range []bool{true, false} {
			m := New(Config{Source: s.tree, Caller: []tiers.Identity{web}, Own: own})
			if !m.Keep("/a").Wait(t.Context()) {
				t.Fatal("the copy has no state")
			}
			q := tiers.Query{Path: "/a/web", Want: tiers.WantData}
			if _, ok, err := m.Read(&q, Need{}); ok != own || err != nil {
				t.Errorf("with its rights (%v): %v, %v", own, ok, err)
			}
			// Strangers have none of them.
			q.Caller = []tiers.Identity{tiers.Anyone}
			if v, _, err := m.Read(&q, Need{}); !errors.Is(err, tiers.ErrNoAuth) ||
				v.Stat.Czxid != 0 {
				t.Errorf("for anyone (%v): %+v, %v", own, v, err)
			}
			m.Close()
		}
	})
}
