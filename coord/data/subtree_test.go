package data_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

func pathsOf(s data.Subtree) (paths []string) {
	for _, z := range s.Znodes {
		paths = append(paths, z.Path)
	}
	return paths
}

func TestGetSubtreeReturnsReadableZnodesOnEachRoute(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		ctx := t.Context()
		owner := tiers.Identity{Scheme: "digest", ID: "owner:hash"}
		for i, n := range nodes[2:] {
			for _, route := range []string{"/app", "/config", "/services"} {
				top := fmt.Sprint(route, "/", i)
				want := []string{top, top + "/a", top + "/a/z", top + "/a-b"}
				for _, path := range append(want, top+"/private/open", top+"x") {
					mustPut(t, n, path, []byte(path))
				}
				_, err := tiers.Do(ctx, n.Tier(), tiers.Txn{Ops: []tiers.Op{{
					Kind: tiers.OpSetACL, Path: top + "/private", Version: tiers.AnyVersion,
					ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: owner}},
				}}})
				if err != nil {
					t.Fatal(err)
				}
				s, err := data.GetSubtree(ctx, n, top)
				if err != nil || !slices.Equal(pathsOf(s), want) || s.Hidden != 1 ||
					(s.Zxid == 0) != (route == "/services") {
					t.Fatalf("GetSubtree(%s) = %+v, %v; want %v and one hidden znode",
						top, s, err, want)
				}
				for _, z := range s.Znodes {
					if string(z.Value) != z.Path || int(z.Stat.DataLength) != len(z.Path) {
						t.Errorf("znode = %+v, want its path as its value", z)
					}
					z.Value[0] = 'x' // must not change the tree
				}
				if value, _, err := data.Get(ctx, n, top); string(value) != top {
					t.Errorf("Get(%s) = %q, %v", top, value, err)
				}
				_, err = data.GetSubtree(ctx, n, top+"/private")
				wantOpError(t, err, tiers.ErrNoAuth, top+"/private")
				_, err = data.GetSubtree(ctx, n, top+"/missing")
				wantOpError(t, err, tiers.ErrNoNode, top+"/missing")
			}
			_, err := data.GetSubtree(ctx, n, "/") // contains /services
			wantOpError(t, err, tiers.ErrContract, "/")
		}
	})
}

func TestGetSubtreeShowsOneRevisionUnderConstantWrites(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		large := bytes.Repeat([]byte("l"), defaultMaxTxn+1)
		mustPut(t, nodes[0], "/config/t/large", large)
		mustPut(t, nodes[0], "/config/t/a/0", nil)
		mustPut(t, nodes[0], "/config/t/z", []byte("0"))
		writing, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		defer writer.Wait()
		defer stop()
		writer.Go(func() { // z always holds the name of the only child of a
			for i := 1; writing.Err() == nil; i++ {
				_, err := new(data.Txn).Delete(fmt.Sprint("/config/t/a/", i-1)).
					Put(fmt.Sprint("/config/t/a/", i), nil, data.IfMissing()).
					Put("/config/t/z", fmt.Append(nil, i)).Commit(t.Context(), nodes[0])
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
		for range 3 {
			for _, n := range nodes[2:] {
				s, err := data.GetSubtree(t.Context(), n, "/config/t")
				if err != nil || len(s.Znodes) != 5 {
					t.Fatalf("GetSubtree = %v, %v; want 5 znodes", pathsOf(s), err)
				}
				child, z := s.Znodes[2], s.Znodes[4]
				if child.Path != "/config/t/a/"+string(z.Value) || z.Stat.Mzxid > s.Zxid {
					t.Errorf("snapshot at %v has %s and %+v, want the state of one revision",
						s.Zxid, child.Path, z)
				}
				if !bytes.Equal(s.Znodes[3].Value, large) {
					t.Errorf("large value has %d bytes, want %d",
						len(s.Znodes[3].Value), len(large))
				}
			}
		}
	})
}

func TestReadsAreLimitedInSize(t *testing.T) {
	longtest.Slow(t)
	onStrong(t, func(t *testing.T, tr *tree) {
		ctx := t.Context()
		var reads data.Txn
		const count = tiers.MaxReadBytes >> 20
		for i := range count {
			tr.put(fmt.Sprint("/bytes/", i), strings.Repeat("x", 1<<20))
			reads.Get(fmt.Sprint("/bytes/", i))
		}
		_, err := data.GetSubtree(ctx, tr, "/bytes")
		wantOpError(t, err, tiers.ErrTooLarge, "/bytes")
		_, err = reads.Do(ctx, tr)
		wantTxnError(t, err, tiers.ErrTooLarge, count-1, fmt.Sprint("/bytes/", count-1))

		var txn data.Txn
		for i := range tiers.MaxParts - 1 {
			txn.Create(fmt.Sprint("/znodes/", i), nil)
		}
		if _, err := txn.Commit(ctx, tr); err != nil {
			t.Fatal(err)
		}
		if s, err := data.GetSubtree(ctx, tr, "/znodes"); len(s.Znodes) != tiers.MaxParts {
			t.Errorf("GetSubtree at the limit = %d znodes, %v", len(s.Znodes), err)
		}
		tr.put("/znodes/0/extra", "")
		_, err = data.GetSubtree(ctx, tr, "/znodes")
		wantOpError(t, err, tiers.ErrTooLarge, "/znodes")
	})
}

// statOnlyTier treats every query as WantStat, as a tier does with a query that it does not know.
type statOnlyTier struct{ tiers.Tier }

func (s statOnlyTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	q.Want = tiers.WantStat
	return s.Tier.Read(ctx, q)
}

func TestGetSubtreeFailsOnTierWithoutSubtreeReads(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		tr.put("/t/a", "")
		_, err := data.GetSubtree(t.Context(), memNode{statOnlyTier{tr.memory}}, "/t")
		wantOpError(t, err, tiers.ErrContract, "/t")
	})
}
