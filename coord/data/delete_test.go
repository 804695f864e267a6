package data_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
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

func TestRecursiveDeleteReportsPartialResult(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		for name, c := range map[string]struct {
			failing string // the prefix of the paths whose deletion fails
			cause   error
			want    string
		}{
			"one denied":  {"/t/d/b", tiers.ErrNoAuth, "/t/d: the subtree is partly deleted (at least 1 of"},
			"all denied":  {"/t/d/", tiers.ErrNoAuth, "/t/d: " + tiers.ErrNoAuth.Error()},
			"all unknown": {"/t/d/", tiers.ErrUnknownOutcome, "the subtree may be partly deleted"},
			"route root":  {"/t/d/b", tiers.ErrBadArguments, "remove the route"},
			"refilled":    {"/t/d/b", tiers.ErrNotEmpty, "keep creating children"},
		} {
			tr.put("/t/d/a", "")
			tr.put("/t/d/b", "")
			failing := &interceptor{tr.memory, func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
				fails := func(op tiers.Op) bool { return strings.HasPrefix(op.Path, c.failing) }
				if slices.ContainsFunc(txn.Ops, fails) {
					return tiers.Completed(tiers.Receipt{}, c.cause)
				}
				return tr.Submit(ctx, txn)
			}}
			err := data.Delete(t.Context(), memNode{failing}, "/t/d", data.Recursive())
			wantOpError(t, err, c.cause, "/t/d")
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s: Delete = %v, want it to contain %q", name, err, c.want)
			}
		}
	})
}

func TestRecursiveDeleteBatchesAcrossDirectories(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		const directories, maxRounds = 300, 10
		for i := range directories {
			tr.put(fmt.Sprintf("/t/d/%d/leaf", i), "")
		}
		// Each change of depth has to wait for the previous deletions.
		rounds, depth := 0, 0
		counting := &interceptor{tr.memory, func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
			if d := strings.Count(txn.Ops[0].Path, "/"); d != depth {
				depth = d
				rounds++
			}
			return tr.Submit(ctx, txn)
		}}
		if err := data.Delete(t.Context(), memNode{counting}, "/t/d", data.Recursive()); err != nil {
			t.Fatalf("Delete = %v, want success", err)
		}
		if rounds > maxRounds {
			t.Errorf("Delete took %d rounds, want at most %d", rounds, maxRounds)
		}
		wantValues(t, tr, "/t", map[string]string{"/t": ""})
	})
}

func TestRecursiveDeleteUsesTransactions(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		const children, maxWrites = 1000, 5
		for i := range children {
			tr.put(fmt.Sprintf("/t/d/%d", i), "")
		}
		writes := 0
		counting := &interceptor{tr.memory, func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
			writes++
			return tr.Submit(ctx, txn)
		}}
		if err := data.Delete(t.Context(), memNode{counting}, "/t/d", data.Recursive()); err != nil {
			t.Fatalf("Delete = %v, want success", err)
		}
		if writes > maxWrites {
			t.Errorf("Delete sent %d writes, want at most %d", writes, maxWrites)
		}
		wantValues(t, tr, "/t", map[string]string{"/t": ""})
	})
}

// Another client replaces the subtree just before the nth write of a conditional delete. The shape
// makes the delete send batches, single deletions, and attempts on znodes with children.
func TestRecursiveDeleteSparesSubtreeAfterConditionFails(t *testing.T) {
	conditions := map[string]func(tiers.Stat) data.Condition{
		"version": func(s tiers.Stat) data.Condition { return data.IfVersion(s.Version) },
		"mzxid":   func(s tiers.Stat) data.Condition { return data.IfMzxid(s.Mzxid) },
		"czxid":   func(s tiers.Stat) data.Condition { return data.IfCzxid(s.Czxid) },
	}
	subtree := map[string]string{
		"/t": "", "/t/a": "", "/t/b": "", "/t/d": "", "/t/d/x": "", "/t/e": "", "/t/e/f": "", "/t/e/f/y": "",
	}
	onStrong(t, func(t *testing.T, tr *tree) {
		fill := func() {
			for _, path := range slices.Sorted(maps.Keys(subtree)) {
				tr.put(path, "")
			}
		}
		for name, condition := range conditions {
			for n, replaced := 1, true; replaced; n++ {
				tr.remove("/t", data.Recursive(), data.MissingOK())
				fill()
				stat, err := data.Stat(t.Context(), tr, "/t")
				if err != nil {
					t.Fatal(err)
				}

				writes := 0
				racing := &interceptor{tr.memory, func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
					if writes++; writes == n {
						tr.remove("/t", data.Recursive())
						fill()
						if name == "version" && n == 1 {
							tr.put("/t", "") // the call has not yet found the znode with that version
						}
					}
					return tr.Submit(ctx, txn)
				}}
				err = data.Delete(t.Context(), memNode{racing}, "/t", data.Recursive(), condition(stat))

				if replaced = writes >= n; !replaced {
					if err != nil {
						t.Errorf("%s: Delete without a conflict = %v, want success", name, err)
					}
					continue
				}
				wantOpError(t, err, tiers.ErrBadVersion, "/t")
				wantValues(t, tr, "/t", subtree)
			}
		}
	})
}

func TestConditionalRecursiveDeleteNeedsTransactions(t *testing.T) {
	t.Parallel()
	m := memtier.New(memtier.Options{Contract: tiers.Contract{Tier: "custom", Conditional: true}})
	defer m.Close()
	tr := &tree{memory: m, exposed: m, t: t}
	tr.put("/t/a", "")
	err := data.Delete(t.Context(), tr, "/t", data.Recursive(), data.IfVersion(0))
	wantOpError(t, err, tiers.ErrContract, "/t")
	if _, err := data.Stat(t.Context(), tr, "/t/a"); err != nil {
		t.Errorf("Stat of the child = %v, want it to exist", err)
	}
}
