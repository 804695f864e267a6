package data_test

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// withoutExtendedOps returns a tree that compares only versions.
func withoutExtendedOps(t *testing.T) *tree {
	contract := memtier.Full
	contract.ExtendedOps = false
	m := memtier.New(memtier.Options{Contract: contract})
	t.Cleanup(m.Close)
	return &tree{memory: m, exposed: m, t: t}
}

func mustPut(t *testing.T, tr data.Tree, path string, value []byte) tiers.Stat {
	t.Helper()
	stat, err := data.Put(t.Context(), tr, path, value)
	if err != nil {
		t.Fatal(err)
	}
	return stat
}

// recreate replaces the znode at path by a new one, which has version 0.
func recreate(t *testing.T, tr data.Tree, path, value string) tiers.Stat {
	t.Helper()
	stats, err := new(data.Txn).Delete(path).Put(path, []byte(value)).Commit(t.Context(), tr)
	if err != nil {
		t.Fatal(err)
	}
	return stats[1]
}

func TestZxidConditionsAreEnforcedOnMembersAndAgents(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		ctx := t.Context()
		for _, n := range nodes[2:] {
			for _, path := range []string{"/app/a", "/config/a"} {
				old := mustPut(t, n, path, nil)
				now := recreate(t, nodes[0], path, "new")
				for _, stale := range []data.Condition{data.IfMzxid(old.Mzxid), data.IfCzxid(old.Czxid)} {
					_, err := data.Put(ctx, n, path, nil, stale, data.IfVersion(0))
					wantOpError(t, err, tiers.ErrBadVersion, path)
					_, err = new(data.Txn).Put("/other", nil).Delete(path, stale).Commit(ctx, n)
					wantTxnError(t, err, tiers.ErrBadVersion, 1, path)
				}
				if _, err := data.Put(ctx, n, path, nil, data.IfMzxid(now.Mzxid)); err != nil {
					t.Errorf("Put with the current Mzxid: %v", err)
				}
				_, err := new(data.Txn).Check(path, data.IfMzxid(now.Mzxid)).Commit(ctx, n)
				wantTxnError(t, err, tiers.ErrBadVersion, 0, path)
				if _, err := new(data.Txn).Delete(path, data.IfCzxid(now.Czxid)).Commit(ctx, n); err != nil {
					t.Errorf("Delete with the current Czxid: %v", err)
				}
				for _, value := range [][]byte{nil, make([]byte, defaultMaxTxn+1)} {
					_, err = data.Put(ctx, n, path, value, data.IfCzxid(now.Czxid))
					wantOpError(t, err, tiers.ErrNoNode, path)
				}
			}
			stat := mustPut(t, n, "/services/a", nil)
			_, err := data.Put(ctx, n, "/services/a", nil, data.IfMzxid(stat.Mzxid))
			wantOpError(t, err, tiers.ErrContract, "/services/a")
		}
	})
}

func TestUpdateRetriesAfterRecreationDuringUpload(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		const path = "/config/large"
		mustPut(t, nodes[0], path, []byte("old"))
		interfere := sync.OnceFunc(func() { recreate(t, nodes[0], path, "new") })
		ctx := data.WithProgress(t.Context(), func(int64, int64) { interfere() })
		_, err := data.Update(ctx, nodes[3], path, func(value []byte, _ bool) ([]byte, error) {
			return append(value, make([]byte, defaultMaxTxn)...), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		value, _, err := data.Get(t.Context(), nodes[3], path)
		if err != nil || !bytes.HasPrefix(value, []byte("new\x00")) {
			t.Errorf("Get = %.4q, %v; want the update of the recreated znode", value, err)
		}
	})
}

// Extended operations are zxid conditions, absence checks and reads in a transaction. If a tier
// lacks them, they fail with ErrContract before they are submitted.
func TestExtendedOpsNeverReachTierWithoutSupport(t *testing.T) {
	tr := withoutExtendedOps(t)
	tr.put("/t", "old")
	// This tier acknowledges operations that it does not know.
	permissive := &interceptor{tr.memory, func(_ context.Context, txn tiers.Txn) *tiers.Pending {
		t.Errorf("the tier received %+v", txn.Ops)
		return tiers.Completed(tiers.Receipt{Results: make([]tiers.Result, len(txn.Ops))}, nil)
	}}
	ctx, node := t.Context(), memNode{permissive}
	_, err := data.Put(ctx, node, "/t", nil, data.IfMzxid(1))
	wantOpError(t, err, tiers.ErrContract, "/t")
	begin := func() *data.Txn { return new(data.Txn).Put("/a", nil) }
	for _, txn := range []*data.Txn{
		begin().Get("/t"), begin().Check("/t", data.IfMissing()), begin().Delete("/t", data.IfCzxid(1)),
	} {
		_, err := txn.Commit(ctx, node)
		wantTxnError(t, err, tiers.ErrContract, 1, "/t")
	}
	router, err := tiers.NewRouter(permissive)
	if err != nil {
		t.Fatal(err)
	}
	_, err = tiers.Do(ctx, router, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCheckMzxid, Path: "/t"}}})
	if !errors.Is(err, tiers.ErrContract) {
		t.Errorf("zxid check through a router = %v, want ErrContract", err)
	}
}
