package data_test

import (
	"context"
	"errors"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

func TestDeleteWithMissingOKToleratesOnlyMissingZnode(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		tr.put("/t/a/b", "")
		tr.remove("/t/none", data.MissingOK())
		tr.remove("/t/none/below", data.MissingOK(), data.Recursive())
		wantOpError(t, data.Delete(t.Context(), tr, "/t/a", data.MissingOK()), tiers.ErrNotEmpty, "/t/a")
		tr.remove("/t/a", data.MissingOK(), data.Recursive())
		wantValues(t, tr, "/t", map[string]string{"/t": ""})
	})
}

func TestTxnDeleteWithMissingOK(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		tr.put("/t/a", "")
		tr.put("/t/kept", "")
		ok := data.MissingOK()
		_, err := new(data.Txn).Delete("/t/none", ok, data.IfMzxid(1)).Delete("/t/kept", ok, data.IfVersion(7)).
			Commit(t.Context(), tr)
		wantTxnError(t, err, tiers.ErrBadVersion, 1, "/t/kept")

		stats, err := new(data.Txn).Delete("/t/a", ok).Delete("/t/a", ok).Delete("/t/no/parent", ok).
			Put("/t/b", nil).Delete("/t/b", ok).Delete("/t/c", ok).Put("/t/c", []byte("1")).
			Commit(t.Context(), tr)
		if err != nil || len(stats) != 7 {
			t.Errorf("Commit = %d Stats, %v, want 7", len(stats), err)
		}
		wantValues(t, tr, "/t", map[string]string{"/t": "", "/t/kept": "", "/t/c": "1"})
	})
}

// Another client creates or deletes the znode just before each of the first attempts.
func TestTxnDeleteWithMissingOKFollowsConcurrentChanges(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		for races, want := range map[int]error{2: nil, 3: nil, 100: tiers.ErrUnavailable} {
			tr.put("/t/a", "")
			submits := 0
			racing := &interceptor{tr.memory, func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
				submits++
				switch {
				case submits > races:
				case submits%2 == 1:
					tr.remove("/t/a")
				default:
					tr.put("/t/a", "")
				}
				return tr.Submit(ctx, txn)
			}}
			_, err := new(data.Txn).Delete("/t/a", data.MissingOK()).Commit(t.Context(), memNode{racing})
			if !errors.Is(err, want) {
				t.Errorf("Commit after %d races = %v, want %v", races, err, want)
			}
			if want == nil {
				wantValues(t, tr, "/t", map[string]string{"/t": ""})
			}
		}
	})
}
