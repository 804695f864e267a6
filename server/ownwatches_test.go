package server

import (
	"sync"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

type idleWatcher int

func (idleWatcher) Notify(tiers.Event) {}

func TestClientWatchCountExcludesOwnWatches(t *testing.T) {
	node, err := coord.Open(t.Context(), coord.Config{
		Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		// Otherwise the member sets a watch on the limits, which can distort one concurrent count.
		Traffic: gate.Sink{Gate: new(gate.Gate)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	var own ownWatches
	node.Tier().AddWatch("/a", tiers.ScopePersistent, idleWatcher(1))
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() {
		tree := ownNode{node, &own}.Tier()
		for range 1000 {
			tree.Unwatch(idleWatcher(2), "", tiers.ScopeAny)
			tree.AddWatch("/a", tiers.ScopePersistent, idleWatcher(2))
			tree.AddWatch("/a", tiers.ScopePersistent, idleWatcher(2)) // the same watch
		}
	})
	for range 1000 {
		if n := own.countClients(node); n != 1 {
			t.Fatalf("got %d client watches, want 1", n)
		}
	}
}
