package server

import (
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/tiers"
)

// hookWatcher is a Watcher that calls a function for each event.
type hookWatcher struct{ f func() }

func (w *hookWatcher) Notify(tiers.Event) { w.f() }

// A create has two events. The directory's watch is added between them.
func TestAddWatchSkipsTransactionInProgress(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{Members: 3})
		for _, dir := range []string{"/dir", "/config/dir", "/services/dir"} {
			add := func(path string, scope tiers.Scope, f func()) {
				if err := s.Node(0).Tier().AddWatch(path, scope, &hookWatcher{f}); err != nil {
					t.Errorf("AddWatch(%s) = %v", path, err)
				}
			}
			var events atomic.Int32
			s.put(t, 0, dir, "")
			add(dir+"/a", tiers.ScopeData, func() {
				add(dir, tiers.ScopePersistent, func() { events.Add(1) })
			})
			s.put(t, 0, dir+"/a", "")
			s.put(t, 0, dir+"/b", "")
			if got := events.Load(); got != 1 {
				t.Errorf("the watch on %s got %d events, want only the one for the second create", dir, got)
			}
		}
	})
}
