package coord

import (
	"errors"
	"iter"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// A recursive watch on the root receives events from every route, and ends when the node closes.
func TestDataAPIWorksOnEveryRoute(t *testing.T) {
	memory := memtier.New(memtier.Options{Mounts: []string{"/own"}})
	defer memory.Close()
	n := openNode(t, Config{
		Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		Tiers:  map[string]tiers.Tier{"own": memory},
		Routes: append(DefaultRoutes(), Route{Prefix: "/own", Tier: "own"}),
	})
	ready(t, n)
	ctx := t.Context()
	next, stop := iter.Pull2(n.Watch(ctx, "/", data.Recursive()))
	defer stop()
	wants := func(kind data.Kind, path, value string) {
		t.Helper()
		for {
			e, err, ok := next()
			if err != nil || !ok {
				t.Fatalf("watch ended with %v, want event %v %s", err, kind, path)
			}
			if e.Path != path {
				continue // skip parents and built-in znodes
			}
			if e.Kind != kind || string(e.Value) != value {
				t.Errorf("%v %s=%q, want %v %q", e.Kind, path, e.Value, kind, value)
			}
			return
		}
	}
	wants(data.Present, "/", "")
	wants(data.Complete, "/", "")
	for _, top := range []string{"/locks", "/services", "/config", "/own", "/elsewhere"} {
		path := top + "/a/b"
		if _, err := n.Put(ctx, path, []byte("1")); err != nil {
			t.Fatal(err)
		}
		wants(data.Present, path, "1")
		if v, _, err := n.Get(ctx, path); err != nil || string(v) != "1" {
			t.Errorf("Get(%s) = %q, %v, want 1", path, v, err)
		}
		if err := n.Delete(ctx, top+"/a", data.Recursive()); err != nil {
			t.Fatal(err)
		}
		wants(data.Deleted, path, "")
		wants(data.Deleted, top+"/a", "")
		if names, err := n.Children(ctx, top); err != nil || len(names) > 0 {
			t.Errorf("Children(%s) = %v, %v, want none", top, names, err)
		}
	}
	// Znodes that a route change hides are reported as deleted, and revealed ones as present.
	awaitSettings(t, n)
	if _, err := n.Put(ctx, "/jobs/a", []byte("1")); err != nil {
		t.Fatal(err)
	}
	wants(data.Present, "/jobs/a", "1")
	changeRoutes(t, n, RouteChange{Set: []Route{{Prefix: "/jobs", Tier: TierEventual}}, Hide: true})
	wants(data.Deleted, "/jobs/a", "")
	changeRoutes(t, n, RouteChange{Remove: []string{"/jobs"}, Hide: true})
	wants(data.Present, "/jobs/a", "1")
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if e, err, ok := next(); !errors.Is(err, tiers.ErrClosed) {
		t.Errorf("watch after Close = %v, %v, %v, want ErrClosed", e, err, ok)
	}
}
