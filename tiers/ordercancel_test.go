package tiers_test

import (
	"context"
	"errors"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

type silentWatcher struct{ _ int }

func (*silentWatcher) Notify(tiers.Event) {}

func TestCanceledReadInRouterSetsNoWatch(t *testing.T) {
	r, err := tiers.NewRouter(newHooked(t))
	if err != nil {
		t.Fatal(err)
	}
	w, earlier := new(silentWatcher), new(tiers.Pending) // a request that the tier cannot order
	ctx, cancel := context.WithCancel(t.Context())
	q := tiers.Query{Path: "/", Watch: &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData}}
	read := r.Follow(ctx, q, earlier)
	cancel()
	if _, err := read.Wait(t.Context()); !errors.Is(err, context.Canceled) {
		t.Fatalf("Follow = %v, want context.Canceled", err)
	}
	earlier.Complete(tiers.Receipt{}, nil)
	if r.HasWatch(w, "/", tiers.ScopeData) {
		t.Error("canceled read set its watch")
	}
}
