package data_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func onStrong(t *testing.T, f func(t *testing.T, tr *tree)) {
	t.Helper()
	t.Parallel()
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, c *clustertest.Cluster) {
		f(t, &tree{memory: c.Tier, exposed: c.Tier, t: t})
	})
}

// interceptor passes every transaction to submit.
type interceptor struct {
	tiers.Tier
	submit func(ctx context.Context, txn tiers.Txn) *tiers.Pending
}

func (i *interceptor) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	return i.submit(ctx, txn)
}

func wantTxnError(t *testing.T, err, want error, index int, path string) {
	t.Helper()
	wantOpError(t, err, want, path)
	if failed := (*data.TxnError)(nil); !errors.As(err, &failed) || failed.Index != index {
		t.Errorf("%v, want a failure of operation %d", err, index)
	}
}

func wantValues(t *testing.T, tr *tree, path string, want map[string]string) {
	t.Helper()
	if got := tr.subtree(path); !maps.Equal(got, want) {
		t.Errorf("the tree has %v, want %v", got, want)
	}
}

func TestTxnCreatesAndUpdatesAtomically(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		tr.put("/t/old", "0")
		tr.put("/t/gone", "0")
		value := []byte("1")
		txn := new(data.Txn).Put("/t/old", value).Put("/t/a/b/c", value).Put("/t/a/d", value).
			Put("/t/a/d", []byte("2")).Delete("/t/gone").Put("/t/gone/child", value)
		value[0] = 'x'
		before := tr.Zxid()
		stats, err := txn.Commit(t.Context(), tr)
		if err != nil || tr.Zxid() != before+1 {
			t.Fatalf("Commit = %v after %d transactions, want nil after 1", err, tr.Zxid()-before)
		}
		if len(stats) != 6 || stats[0].Version != 1 || stats[1].DataLength != 1 ||
			stats[3].Version != 1 || stats[4] != (tiers.Stat{}) {
			t.Errorf("stats = %+v, want one per operation that reflects its write", stats)
		}
		wantValues(t, tr, "/t", map[string]string{"/t": "", "/t/old": "1", "/t/a": "", "/t/a/b": "",
			"/t/a/b/c": "1", "/t/a/d": "2", "/t/gone": "", "/t/gone/child": "1"})
		again := new(data.Txn).Check("/t/old").Put("/t/old", nil).Put("/t/a/d", nil)
		for range 3 { // an omitted version does not mean version 0
			if _, err := again.Commit(t.Context(), tr); err != nil {
				t.Error(err)
			}
		}
		if stats, err := new(data.Txn).Commit(t.Context(), tr); stats != nil || err != nil {
			t.Errorf("Commit of an empty transaction = %v, %v, want nil, nil", stats, err)
		}
	})
}

func TestTxnIdentifiesFailedOperation(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		tr.put("/t/a", "0")
		tr.put("/t/a", "1")
		begin := func() *data.Txn { return new(data.Txn).Put("/t/new/parent/x", nil) }
		zero := data.IfVersion(0)
		for _, c := range []struct {
			txn  *data.Txn
			want error
			path string
		}{
			{begin().Put("/t/a", nil, zero), tiers.ErrBadVersion, "/t/a"},
			{begin().Delete("/t/a", zero), tiers.ErrBadVersion, "/t/a"},
			{begin().Check("/t/a", zero), tiers.ErrBadVersion, "/t/a"},
			{begin().Put("/t/a", nil, data.IfMissing()), tiers.ErrNodeExists, "/t/a"},
			{begin().Put("/", nil, data.IfMissing()), tiers.ErrNodeExists, "/"},
			{begin().Put("/t/b", nil, zero), tiers.ErrNoNode, "/t/b"},
			{begin().Check("/t/b"), tiers.ErrNoNode, "/t/b"},
			{begin().Delete("/t"), tiers.ErrNotEmpty, "/t"},
			{begin().Check("/t/a", data.IfMissing()), tiers.ErrNodeExists, "/t/a"},
			{begin().Check("/t/new", data.IfMissing()), tiers.ErrNodeExists, "/t/new"},
			{begin().Delete("/t/b", data.IfMissing()), tiers.ErrBadArguments, "/t/b"},
			{begin().Put("/t/b", nil, data.IfMzxid(0)), tiers.ErrNoNode, "/t/b"},
			{begin().Put("/t/b", nil, data.IfMzxid(1), data.IfMissing()), tiers.ErrBadArguments, "/t/b"},
			{begin().Create("/t/a", nil), tiers.ErrNodeExists, "/t/a"},
			{begin().Create("/t/b", nil, data.TTL(0)), tiers.ErrBadArguments, "/t/b"},
			{begin().Get("/t/"), tiers.ErrBadArguments, "/t/"},
			{begin().Put("t", nil), tiers.ErrBadArguments, "t"},
			{begin().Guard(nil), tiers.ErrBadArguments, ""},
			{begin().CreateEphemeral("/t/e", nil), tiers.ErrBadArguments, "/t/e"}, // no session
		} {
			_, err := c.txn.Put("/t/last", nil).Commit(t.Context(), tr)
			wantTxnError(t, err, c.want, 1, c.path)
		}
		wantValues(t, tr, "/t", map[string]string{"/t": "", "/t/a": "1"})
	})
}

func TestTxnRetriesPutAfterConcurrentCreate(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		submits := 0
		racing := &interceptor{tr.memory, func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
			if submits++; submits == 2 {
				tr.put("/t/a", "other")
			}
			for i := range txn.Ops { // as a custom tier may do
				txn.Ops[i].AutoCreate = tiers.AutoCreate{}
			}
			return tr.Submit(ctx, txn)
		}}
		_, err := new(data.Txn).Put("/t/a", []byte("1")).Put("/t/b", []byte("2")).
			Commit(t.Context(), memNode{racing})
		if err != nil || submits != 3 {
			t.Errorf("Commit = %v after %d attempts, want nil after 3", err, submits)
		}
		wantValues(t, tr, "/t", map[string]string{"/t": "", "/t/a": "1", "/t/b": "2"})
	})
}

func TestTxnRejectsSeparateTiers(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		other := memtier.New(memtier.Options{Mounts: []string{"/other"}})
		defer other.Close()
		router, err := tiers.NewRouter(tr.memory, tiers.Route{Prefix: "/other", Tier: other})
		if err != nil {
			t.Fatal(err)
		}
		txn := new(data.Txn).Put("/t", nil).Put("/other/a", nil)
		_, err = txn.Commit(t.Context(), memNode{router})
		wantTxnError(t, err, tiers.ErrContract, 1, "/other/a")
	})
}

func TestUnknownOutcomeIsNotRetried(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		tr.put("/t", "")
		submits := 0
		submit := func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
			submits++
			tr.Submit(ctx, txn)
			// The cause of a context can be any error.
			err := &tiers.UnknownOutcomeError{Cause: tiers.ErrNoNode}
			return tiers.Completed(tiers.Receipt{}, err)
		}
		lossy := memNode{&interceptor{tr.memory, submit}}
		_, err := new(data.Txn).Put("/t", []byte("a")).Commit(t.Context(), lossy)
		if !errors.Is(err, tiers.ErrUnknownOutcome) || strings.Contains(err.Error(), "operation") {
			t.Errorf("Commit = %v, want ErrUnknownOutcome without a failed operation", err)
		}
		_, err = data.Update(t.Context(), lossy, "/t", appendX)
		wantOpError(t, err, tiers.ErrUnknownOutcome, "/t")
		if submits != 2 {
			t.Errorf("%d transactions, want 2", submits)
		}
		wantValues(t, tr, "/t", map[string]string{"/t": "ax"})
	})
}
