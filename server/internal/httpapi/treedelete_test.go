package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/data"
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
	z.ServeHTTP(w, r)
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
	if err := s.screen(&txn.Ops[0]); err != nil {
		return tiers.Completed(tiers.Receipt{}, err)
	}
	return s.Tier.Submit(ctx, txn)
}

func TestTreeDeleteComparesZxidBelowFeatureLevel3(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	putEmptyZnodes(t, tier, "/a/b")
	older := screenedTier{tier, func(op *tiers.Op) error {
		if op.Kind.IsExtended() {
			return tiers.ErrContract
		}
		return nil
	}}
	wantSubtreeDelete(t, older, "path=/a&changed_zxid=0x7f", http.StatusConflict)
	wantSubtreeDelete(t, older, "path=/a", http.StatusOK)
	wantSubtreeDelete(t, older, "path=/a", http.StatusNotFound)
}

func TestTreeDeleteKeepsRootRecreatedMeanwhile(t *testing.T) {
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
	body := wantSubtreeDelete(t, racing, "path=/a", http.StatusConflict)
	if !strings.Contains(body, "partly deleted") {
		t.Errorf("DELETE = %s, want it to report a partial delete", body)
	}
}
