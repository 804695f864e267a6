package config_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

// laggingTier delivers no events for /b and delays its cached reads.
type laggingTier struct{ tiers.Tier }

func (l laggingTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if path == "/b" {
		return nil
	}
	return l.Tier.AddWatch(path, scope, w)
}

func (l laggingTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Path == "/b" && !q.Fresh {
		<-time.After(50 * time.Millisecond)
	}
	return l.Tier.Read(ctx, q)
}

func TestSnapshotNeverMixesTransactions(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		g := config.NewGroup(reader{laggingTier{n}})
		a, err1 := config.Bind[int](t.Context(), g, "/a", config.JSON)
		b, err2 := config.Bind[int](t.Context(), g, "/b", config.JSON)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		defer b.Close()
		kind := tiers.OpCreate
		commit := func(a, b string) {
			if _, err := tiers.Do(t.Context(), n, tiers.Txn{Ops: []tiers.Op{
				{Kind: kind, Path: "/a", Data: []byte(a), Version: tiers.AnyVersion, ACL: tiers.OpenACL},
				{Kind: kind, Path: "/b", Data: []byte(b), Version: tiers.AnyVersion, ACL: tiers.OpenACL},
			}}); err != nil {
				t.Fatal(err)
			}
			kind = tiers.OpSetData
			synctest.Wait()
		}
		expect := func(want int) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if s, err := g.Snapshot(ctx); err != nil {
				t.Fatal(err)
			} else if a.In(s) != want || b.In(s) != want {
				t.Fatalf("snapshot has %d and %d, want %d", a.In(s), b.In(s), want)
			}
		}
		expect(0)
		for i := 1; i <= 20; i++ {
			commit(strconv.Itoa(i), strconv.Itoa(i))
			expect(i)
		}
		n.SetUnavailable(tiers.ErrUnavailable)
		expect(20)
		n.SetUnavailable(nil)
		commit("21", "invalid")
		if _, err := g.Snapshot(t.Context()); !errors.As(err, new(*config.DecodeError)) {
			t.Errorf("Snapshot with an invalid document: %v, want a DecodeError", err)
		}
		commit("22", "22")
		expect(22)
	})
}
