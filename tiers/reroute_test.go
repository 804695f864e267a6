package tiers_test

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// eventCounter is a watcher that counts events.
type eventCounter struct{ count int }

func (l *eventCounter) Notify(tiers.Event) { l.count++ }

func TestRerouteMovesPathsAndKeepsWatchesRemovable(t *testing.T) {
	r, strong, services := newTestRouter(t)
	do(t, r, create("/services/a", "eventual"))
	watcher := new(eventCounter)
	if err := r.AddWatch("/services/a", tiers.ScopePersistent, watcher); err != nil {
		t.Fatal(err)
	}
	if err := r.Reroute(strong, tiers.Route{Prefix: "/x/", Tier: services}); err == nil {
		t.Fatal("Reroute accepted an invalid prefix")
	}
	if _, err := r.Read(t.Context(), data("/services/a")); err != nil {
		t.Errorf("Read() after a rejected Reroute = %v, want nil", err)
	}
	if err := r.Reroute(strong); err != nil {
		t.Fatal(err)
	}
	if _, at := r.Route("/services/a"); at != tiers.Tier(strong) {
		t.Errorf("/services/a is routed to %v, want the strong tier", at)
	}
	do(t, r, create("/services", ""), create("/services/a", "strong"))
	if v, err := r.Read(t.Context(), data("/services/a")); err != nil || string(v.Data) != "strong" {
		t.Errorf("Read() after Reroute = %q, %v; want strong", v.Data, err)
	}
	if watcher.count != 0 {
		t.Errorf("the watch on the previous tier got %d events, want 0", watcher.count)
	}
	if !r.Unwatch(watcher, "", tiers.ScopeAny) ||
		services.HasWatch(watcher, "/services/a", tiers.ScopePersistent) {
		t.Error("Unwatch did not remove the watch from the unrouted tier")
	}
}

// A read waits for an earlier request on the tier that served its path before Reroute.
func TestOrderHoldsAcrossReroute(t *testing.T) {
	slow := memtier.New(memtier.Options{})
	quick := memtier.New(memtier.Options{})
	defer slow.Close()
	defer quick.Close()
	r, err := tiers.NewRouter(slow)
	if err != nil {
		t.Fatal(err)
	}
	release := slow.Hold()
	first := r.Submit(t.Context(), tiers.Txn{Session: 1, Ops: []tiers.Op{create("/a", "")}})
	if err := r.Reroute(quick); err != nil {
		t.Fatal(err)
	}
	read := r.Follow(t.Context(), tiers.Query{Path: "/", Want: tiers.WantStat, Session: 1}, first)
	if first.Answered() || read.Answered() {
		t.Error("a request completed while the previous tier was held")
	}
	release()
	if _, err := read.Wait(t.Context()); err != nil || !first.Answered() {
		t.Errorf("Wait() = %v, earlier write completed = %v; want nil, true", err, first.Answered())
	}
}
