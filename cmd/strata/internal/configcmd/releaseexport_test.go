package configcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// subtreeHook is a tree that passes the result of each subtree read to a function.
type subtreeHook struct {
	tiers.Tier
	after func(*tiers.View)
}

func (h subtreeHook) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := h.Tier.Read(ctx, q)
	if q.Want == tiers.WantSubtree {
		h.after(&v)
	}
	return v, err
}

type tree struct{ tier tiers.Tier }

func (t tree) Tier() tiers.Tier { return t.tier }

func newTree(t *testing.T) tree {
	m := memtier.New(memtier.Options{Contract: memtier.Full, Histories: 10})
	t.Cleanup(func() { m.Close() })
	return tree{m}
}

func put(t *testing.T, in tree, path, value string) {
	t.Helper()
	if _, err := data.Put(t.Context(), in, path, []byte(value)); err != nil {
		t.Fatal(err)
	}
}

func TestRecursiveDraftShowsOneState(t *testing.T) {
	m := newTree(t)
	paths := []string{"/app/changed", "/app/deleted", "/app/same"}
	for _, path := range paths {
		put(t, m, path, "old")
	}
	racing := tree{subtreeHook{m.tier, func(*tiers.View) {
		put(t, m, "/app/changed", "new")
		if err := data.Delete(t.Context(), m, "/app/deleted"); err != nil {
			t.Fatal(err)
		}
	}}}
	r, err := draftSubtrees(t.Context(), racing, "r", []string{"/app"})
	if err != nil || len(r.Changes) != len(paths) {
		t.Fatalf("draft = %+v, %v, want %d values", r, err, len(paths))
	}
	for _, c := range r.Changes {
		if c.Delete || string(c.Value) != "old" {
			t.Errorf("change = %+v, want the old value", c)
		}
	}
	_, err = release.Prepare(t.Context(), m, r)
	if changed, ok := errors.AsType[*release.ChangedError](err); !ok || len(changed.Changes) != 2 {
		t.Errorf("Prepare = %v, want a conflict for the two changed values", err)
	}
}

func TestRecursiveDraftIsLimitedToOneRelease(t *testing.T) {
	for name, c := range map[string]struct {
		count, size int
		want        string
	}{
		"most values":     {maxReleaseValues, 1, "<nil>"},
		"too many values": {maxReleaseValues + 1, 1, "holds at most 1000"},
		"most bytes":      {8, maxReleaseBytes / 8, "<nil>"},
		"too many bytes":  {5, minChunkedBytes - 1, "at most 4 MiB"},
		"chunked values":  {5, minChunkedBytes, "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newTree(t)
			for i := range c.count {
				put(t, m, fmt.Sprintf("/app%d/%d", i%2, i), strings.Repeat("x", c.size))
			}
			_, err := draftSubtrees(t.Context(), m, "r", []string{"/app0", "/app1"})
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("draft = %v, want %q", err, c.want)
			}
		})
	}
}

func TestMissingZnodeIsAsProtectedAsItsAncestor(t *testing.T) {
	m := newTree(t)
	put(t, m, "/open/a", "1")
	owner := tiers.ACL{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "ann:hash"}}
	for path, anyone := range map[string]tiers.Perm{"/private": tiers.PermCreate, "/readable": tiers.PermRead} {
		create := tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: []tiers.ACL{owner, {Perms: anyone, Who: tiers.Anyone}}}
		if _, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Ops: []tiers.Op{create}}); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]bool{
		"/open/a": false, "/open/b": false, "/none/a": false, "/readable": false, "/readable/a": false,
		"/private": true, "/private/a": true, "/private/b/c": true,
	}
	got, err := findProtected(t.Context(), m.tier, slices.Collect(maps.Keys(want)))
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("findProtected = %v, %v, want %v", got, err, want)
	}
}
