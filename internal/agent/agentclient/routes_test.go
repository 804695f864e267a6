package agentclient

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestRouteChangesKeepConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.kill(0)
		var changed atomic.Pointer[chan struct{}]
		change := func(prefixes ...string) {
			h.prefixes.Store(&prefixes)
			next := make(chan struct{})
			if old := changed.Swap(&next); old != nil {
				close(*old)
			}
		}
		change()
		h.rerouted = func() <-chan struct{} { return *changed.Load() }
		h.start(0)
		c := h.client()
		for _, prefixes := range [][]string{
			{tiers.OwnPath}, nil, {tiers.OwnPath, "/a"}, {"/a"}, {"/a", "/b"},
		} {
			change(prefixes...)
			<-time.After(time.Second)
			got, want := c.Prefixes(), append([]string{"/"}, prefixes...)
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("Prefixes() = %v, want %v", got, want)
			}
			if n := c.Stats().Reconnects; n != 0 || c.Member() == "" {
				t.Errorf("reconnects = %d with member %q, want the first connection", n, c.Member())
			}
		}
	})
}

func TestRouteChangeFindsPathsThatSwitchTrees(t *testing.T) {
	strong := tiers.Contract{Tier: "strong", ReplicatedZxids: true, Linearizable: true}
	readonly := tiers.Contract{Tier: "readonly", ReplicatedZxids: true}
	eventual := tiers.Contract{Tier: "eventual"}
	change := routeChange{
		*sortRoutes([]route{{"/", strong}, {"/jobs/locks", strong}, {"/config", strong}}),
		*sortRoutes([]route{{"/", strong}, {"/jobs/locks", strong}, {"/config", readonly},
			{"/jobs", eventual}}),
	}
	for path, want := range map[string][2]bool{
		"/": {false, true}, "/jobs": {true, true}, "/jobs/a": {true, true},
		"/jobs/locks": {}, "/jobs2": {}, "/config": {},
	} {
		if got := [2]bool{change.switches(path), change.switchesSubtree(path)}; got != want {
			t.Errorf("switches and switchesSubtree of %s = %v, want %v", path, got, want)
		}
	}
	if change.replicates() {
		t.Error("replicates() = true for a move to the eventual tier, want false")
	}
	if back := (routeChange{change.to, change.from}); !back.replicates() {
		t.Error("replicates() = false for a move to the strong tier, want true")
	}
}
