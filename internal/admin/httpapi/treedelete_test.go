package httpapi

import (
	"context"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api/etag"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func putEmptyZnodes(t *testing.T, tier tiers.Tier, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if _, err := data.Put(t.Context(), treeNode{tier}, path, nil); err != nil {
			t.Fatal(err)
		}
	}
}

// wantSubtreeDelete requests the recursive delete of a znode at version 0, and returns the body.
func wantSubtreeDelete(t *testing.T, tier tiers.Tier, query string, status int) string {
	t.Helper()
	var z Tree
	z.Start(treeNode{tier})
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodDelete,
		"/v1/tree?below=true&version=0&"+query, nil)
	r.Header.Set("Strata-Confirm", "delete")
	z.ServeDelete(w, r)
	if w.Code != status {
		t.Errorf("DELETE %s = %d %s, want %d", query, w.Code, w.Body, status)
	}
	return w.Body.String()
}

// routerWithMount returns an empty tree that has another tier's tree at mount.
func routerWithMount(t *testing.T, mount string) tiers.Tier {
	t.Helper()
	root := memtier.New(memtier.Options{})
	t.Cleanup(root.Close)
	contract := memtier.Full
	contract.Tier, contract.ReplicatedZxids = "other", false
	mounted := memtier.New(memtier.Options{Contract: contract, Mounts: []string{mount}})
	t.Cleanup(mounted.Close)
	router, err := tiers.NewRouter(root, tiers.Route{Prefix: mount, Tier: mounted})
	if err != nil {
		t.Fatal(err)
	}
	return router
}

func TestTreeDeleteIgnoresRouteWhoseParentIsMissing(t *testing.T) {
	t.Parallel()
	router := routerWithMount(t, "/apps/shop/services")
	putEmptyZnodes(t, router, "/apps/a")
	wantSubtreeDelete(t, router, "path=/apps", http.StatusOK)
}

func TestTreeDeleteAcceptsPythonBoolean(t *testing.T) {
	t.Parallel()
	router := routerWithMount(t, "/services")
	putEmptyZnodes(t, router, "/apps/a")
	var z Tree
	z.Start(treeNode{router})
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodDelete,
		"/v1/tree?below=True&version=0&path=/apps", nil)
	r.Header.Set("Strata-Confirm", "delete")
	z.ServeDelete(w, r)
	if w.Code != http.StatusOK {
		t.Errorf("DELETE with below=True = %d %s, want 200", w.Code, w.Body)
	}
}

func TestTreeDeleteAtOrAboveRouteRootChangesNothing(t *testing.T) {
	t.Parallel()
	const mount = "/apps/shop/services"
	router := routerWithMount(t, mount)
	kept := []string{"/apps/a", "/apps/shop/a", mount + "/a"}
	putEmptyZnodes(t, router, kept...)

	for _, target := range []string{mount, "/apps/shop", "/apps"} {
		wantSubtreeDelete(t, router, "path="+target, http.StatusBadRequest)
		for _, path := range kept {
			if _, err := data.Stat(t.Context(), treeNode{router}, path); err != nil {
				t.Errorf("Stat(%s) after the refused delete of %s = %v, want nil", path, target, err)
			}
		}
	}
}

// screenedTier calls screen with the first operation of each write, which fails if screen does.
type screenedTier struct {
	tiers.Tier
	screen func(*tiers.Op) error
}

func (s screenedTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if err := s.screen(&txn.Ops[len(txn.Ops)-1]); err != nil {
		return tiers.Completed(tiers.Receipt{}, err)
	}
	return s.Tier.Submit(ctx, txn)
}

func TestTreeDeleteKeepsSubtreeRecreatedMeanwhile(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	putEmptyZnodes(t, tier, "/a/b")
	racing := screenedTier{tier, func(op *tiers.Op) error {
		if op.Path != "/a/b" {
			return nil
		}
		err := data.Delete(t.Context(), treeNode{tier}, "/a", data.Recursive())
		putEmptyZnodes(t, tier, "/a/b")
		return err
	}}
	wantSubtreeDelete(t, racing, "path=/a", http.StatusConflict)
	if _, err := data.Stat(t.Context(), treeNode{tier}, "/a/b"); err != nil {
		t.Errorf("Stat of the new root's child = %v, want it to exist", err)
	}
}

// overflowedTier has one znode, whose version is version instead of 0.
type overflowedTier struct {
	tiers.Tier
	version int32
}

func (o overflowedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := o.Tier.Read(ctx, q)
	v.Stat.Version += o.version
	return v, err
}

func (o overflowedTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	for i := range txn.Ops {
		if op := &txn.Ops[i]; op.Kind == tiers.OpDelete && op.Version != tiers.AnyVersion {
			op.Version -= o.version
		}
	}
	return o.Tier.Submit(ctx, txn)
}

func TestTreeDeleteHonorsEveryCondition(t *testing.T) {
	t.Parallel()
	basic, eventual := memtier.Full, memtier.Full
	basic.ExtendedOps = false
	eventual.Conditional, eventual.ExtendedOps = false, false
	// The znode has been recreated, so its number in the history is 2, and its version is 0.
	// ETAG and OLD stand for its ETag and that of its predecessor.
	for _, c := range []struct {
		name, query, header string
		contract            tiers.Contract
		overflowedTo        int32
		want                int
	}{
		{name: "current ETag", header: `If-Match: ETAG`, want: 200},
		{name: "predecessor's ETag", header: `If-Match: OLD`, want: 412},
		{name: "predecessor's ETag and version", query: "version=0", header: `If-Match: OLD`, want: 412},
		{name: "ETag with empty version", query: "version=", header: `If-Match: ETAG`, want: 400},
		{name: "only an excluded ETag", header: `If-None-Match: OLD`, want: 400},
		{name: "empty zxid", query: "version=0&changed_zxid=", want: 400},
		{name: "bare zxid", query: "version=0&changed_zxid", want: 400},
		{name: "eventual with ETag", header: `If-Match: ETAG`, contract: eventual, want: 200},
		{name: "current number", query: "version=0", header: `If-Match: "2"`, want: 200},
		{name: "any ETag", query: "version=0", header: `If-Match: *`, want: 200},
		{name: "version as ETag", query: "version=0", header: `If-Match: "0"`, want: 412},
		{name: "weak ETag", query: "version=0", header: `If-Match: W/"2"`, want: 412},
		{name: "unknown ETag", query: "version=0", header: `If-Match: "-2"`, want: 412},
		{name: "empty ETag", query: "version=0", header: `If-Match:`, want: 400},
		{name: "excluded ETag", query: "version=0", header: `If-None-Match: "2"`, want: 412},
		{name: "ETag with wrong version", query: "version=1", header: `If-Match: "2"`, want: 409},
		{name: "empty version", query: "version=", want: 400},
		{name: "-1 is not any", query: "version=-1", want: 409},
		{name: "overflow", query: "version=-2147483648", overflowedTo: math.MinInt32, want: 200},
		{name: "overflow to -1", query: "version=-1", overflowedTo: -1, want: 200},
		{name: "-1 on a basic tier", query: "version=-1", overflowedTo: -1, contract: basic, want: 409},
		{name: "basic tier", query: "version=0", contract: basic, want: 200},
		{name: "basic tier with old zxid", query: "version=0&changed_zxid=1", contract: basic, want: 409},
		{name: "eventual", query: "version=0", contract: eventual, want: 200},
		{name: "eventual with -1", query: "version=-1", contract: eventual, want: 409},
		{name: "eventual with old zxid", query: "version=0&changed_zxid=1", contract: eventual, want: 409},
		{name: "eventual with old ETag", query: "version=0", header: `If-Match: "7"`, contract: eventual, want: 412},
	} {
		t.Run(c.name, func(t *testing.T) {
			tier := memtier.New(memtier.Options{Contract: c.contract, Histories: 10})
			defer tier.Close()
			putEmptyZnodes(t, tier, "/a")
			old := etag.Of(tier.Zxid())
			if err := data.Delete(t.Context(), treeNode{tier}, "/a"); err != nil {
				t.Fatal(err)
			}
			putEmptyZnodes(t, tier, "/a")
			tags := strings.NewReplacer("ETAG", etag.Of(tier.Zxid()), "OLD", old)

			var z Tree
			z.Start(treeNode{overflowedTier{tier, c.overflowedTo}})
			r := httptest.NewRequestWithContext(t.Context(), http.MethodDelete, "/v1/tree?path=/a&"+c.query, nil)
			r.Header.Set("Strata-Confirm", "delete")
			if name, value, found := strings.Cut(c.header, ":"); found {
				r.Header.Set(name, tags.Replace(value))
			}
			w := httptest.NewRecorder()
			z.ServeDelete(w, r)
			if w.Code != c.want {
				t.Errorf("DELETE = %d %s, want %d", w.Code, w.Body, c.want)
			}
			if _, err := data.Stat(t.Context(), treeNode{tier}, "/a"); (err != nil) != (c.want == http.StatusOK) {
				t.Errorf("Stat = %v, want a deletion only with status 200", err)
			}
		})
	}
}

// racedTier calls a function before each write.
type racedTier struct {
	tiers.Tier
	before func()
}

func (t racedTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	t.before()
	return t.Tier.Submit(ctx, txn)
}

func TestTreeDeleteAppliesIfMatchToConcurrentWrite(t *testing.T) {
	t.Parallel()
	for tag, want := range map[string]int{"ETAG": http.StatusPreconditionFailed, "*": http.StatusOK} {
		tier := memtier.New(memtier.Options{})
		defer tier.Close()
		putEmptyZnodes(t, tier, "/a")
		var z Tree
		z.Start(treeNode{racedTier{tier, sync.OnceFunc(func() { putEmptyZnodes(t, tier, "/a") })}})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodDelete, "/v1/tree?path=/a", nil)
		r.Header.Set("Strata-Confirm", "delete")
		r.Header.Set("If-Match", strings.ReplaceAll(tag, "ETAG", etag.Of(tier.Zxid())))
		w := httptest.NewRecorder()
		z.ServeDelete(w, r)
		if w.Code != want {
			t.Errorf("DELETE with If-Match: %s = %d %s, want %d", tag, w.Code, w.Body, want)
		}
	}
}
