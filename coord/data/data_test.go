package data_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

func TestGetStatAndChildrenReflectPut(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		ctx := t.Context()
		value := []byte("1")
		stat, err := data.Put(ctx, tr, "/a/b/c", value)
		if err != nil || stat.DataLength != 1 {
			t.Fatalf("Put = %+v, %v, want a length of 1", stat, err)
		}
		value[0] = 'x' // Put must have copied the value
		for range 2 {
			got, seen, err := data.Get(ctx, tr, "/a/b/c")
			if string(got) != "1" || err != nil || seen != stat {
				t.Fatalf("Get = %q, %+v, %v, want 1 and the stat that Put returned", got, seen, err)
			}
			got[0] = 'x'
		}
		tr.put("/a/b/c", "2")
		tr.put("/a/b/a", "")
		if got, err := data.Stat(ctx, tr, "/a/b/c"); err != nil || got.Version != 1 {
			t.Errorf("Stat = %+v, %v, want version 1", got, err)
		}
		names, err := data.Children(ctx, tr, "/a/b")
		if err != nil || !slices.Equal(names, []string{"a", "c"}) {
			t.Errorf("Children = %v, %v, want [a c]", names, err)
		}
		if _, err := data.Children(ctx, tr, "/"); err != nil {
			t.Error(err)
		}
	})
}

func TestPutChecksIfMissingAndIfVersion(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		ctx := t.Context()
		stat, err := data.Put(ctx, tr, "/a/b", []byte("1"), data.IfMissing())
		if err != nil {
			t.Fatal(err)
		}
		_, err = data.Put(ctx, tr, "/a/b", nil, data.IfMissing())
		wantOpError(t, err, tiers.ErrNodeExists, "/a/b")
		next, err := data.Put(ctx, tr, "/a/b", []byte("2"), data.IfVersion(stat.Version))
		if !tr.Contract("/a").Conditional {
			wantOpError(t, err, tiers.ErrContract, "/a/b")
			return
		}
		if err != nil || next.Version != stat.Version+1 {
			t.Fatalf("Put with IfVersion = %+v, %v, want version %d", next, err, stat.Version+1)
		}
		_, err = data.Put(ctx, tr, "/a/b", nil, data.IfVersion(stat.Version))
		wantOpError(t, err, tiers.ErrBadVersion, "/a/b")
		_, err = data.Put(ctx, tr, "/a/c", nil, data.IfVersion(0))
		wantOpError(t, err, tiers.ErrNoNode, "/a/c")
	})
}

func TestErrorsNameCauseAndPath(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		ctx := t.Context()
		calls := map[string]func(path string) error{
			"get":      func(p string) error { _, _, err := data.Get(ctx, tr, p); return err },
			"stat":     func(p string) error { _, err := data.Stat(ctx, tr, p); return err },
			"children": func(p string) error { _, err := data.Children(ctx, tr, p); return err },
			"delete":   func(p string) error { return data.Delete(ctx, tr, p) },
			"all":      func(p string) error { return data.Delete(ctx, tr, p, data.Recursive()) },
		}
		for name, call := range calls {
			t.Log(name)
			wantOpError(t, call("/none"), tiers.ErrNoNode, "/none")
		}
		calls["put"] = func(p string) error { _, err := data.Put(ctx, tr, p, nil); return err }
		calls["watch"] = func(p string) error {
			for _, err := range data.Watch(ctx, tr, p) {
				return err
			}
			return nil
		}
		down := fmt.Errorf("%w: no majority", tiers.ErrUnavailable)
		for name, call := range calls {
			t.Log(name)
			for _, bad := range []string{"", "a", "a/b", "/a/", "/a//b", "/a/../b"} {
				wantOpError(t, call(bad), tiers.ErrBadArguments, bad)
			}
			if name != "watch" { // Watch retries instead of failing
				tr.SetUnavailable(down)
				wantOpError(t, call("/a"), tiers.ErrUnavailable, "/a")
				tr.SetUnavailable(nil)
			}
		}
		release := tr.Hold()
		defer release()
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := data.Put(brief, tr, "/a", nil)
		wantOpError(t, err, tiers.ErrUnknownOutcome, "/a")
		_, err = data.Put(brief, tr, "/a", nil)
		wantOpError(t, err, tiers.ErrUnavailable, "/a")
	})
}

func TestDeleteRemovesSubtreesButNotMounts(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		ctx := t.Context()
		tr.put("/keep", "")
		for i := range 600 {
			tr.put(fmt.Sprintf("/a/b/%d", i), "")
			if i%100 == 0 {
				tr.put(fmt.Sprintf("/a/b/%d/c/d", i), "")
			}
		}
		wantOpError(t, data.Delete(ctx, tr, "/a"), tiers.ErrNotEmpty, "/a")
		tr.remove("/a/b/1")
		tr.remove("/a/b/2", data.Recursive())
		tr.remove("/a", data.Recursive())
		names, err := data.Children(ctx, tr, "/")
		if err != nil || !slices.Equal(names, []string{"keep", "mount", "zookeeper"}) {
			t.Errorf("children of / = %v, %v, want [keep mount zookeeper]", names, err)
		}
		tr.put("/mount/a", "")
		for _, fixed := range []string{"/", "/mount"} {
			wantOpError(t, data.Delete(ctx, tr, fixed, data.Recursive()), tiers.ErrBadArguments, fixed)
		}
		if _, err := data.Stat(ctx, tr, "/mount/a"); err != nil {
			t.Errorf("Stat below the mount after the rejected Delete = %v, want nil", err)
		}
	})
}

// childCreatingTier creates a child of /a before each of the first n attempts to delete /a.
type childCreatingTier struct {
	tiers.Tier
	tr *tree
	n  int
}

func (b *childCreatingTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Path == "/a" && b.n > 0 {
		b.n--
		op := tiers.Op{Kind: tiers.OpCreate, Path: fmt.Sprint("/a/", b.n), ACL: tiers.OpenACL}
		if _, err := b.Tier.Submit(ctx, tiers.Txn{Ops: []tiers.Op{op}}).Wait(ctx); err != nil {
			b.tr.t.Error(err)
		}
	}
	return b.Tier.Submit(ctx, txn)
}

func TestRecursiveDeleteRetriesConcurrentCreatesUpToLimit(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		for _, creates := range []int{5, 50} {
			tr.exposed = tr.memory
			tr.put("/a", "")
			tr.exposed = &childCreatingTier{Tier: tr.exposed, tr: tr, n: creates}
			err := data.Delete(t.Context(), tr, "/a", data.Recursive())
			if want := creates > 10; errors.Is(err, tiers.ErrNotEmpty) != want {
				t.Errorf("Delete with %d creates = %v, want ErrNotEmpty: %t", creates, err, want)
			}
		}
	})
}
