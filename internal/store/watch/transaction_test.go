package watch

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// hook is a Watcher that calls a function for each event.
type hook struct{ f func() }

func (h *hook) Notify(tiers.Event) { h.f() }

func TestWatchAddedDuringFireSkipsTransaction(t *testing.T) {
	txn := []tiers.Event{{Type: tiers.NodeCreated, Path: "/a"}, {Type: tiers.NodeDeleted, Path: "/b"}}
	want := []string{"NodeDeleted /b"}
	for scope, name := range scopeNames {
		t.Run(name, func(t *testing.T) {
			h, added, repeated := New(), new(recorder), new(recorder)
			h.Add("/b", scope, repeated)
			h.Add("/a", tiers.ScopeData, &hook{func() {
				h.Add("/b", scope, added)
				h.Add("/b", scope, repeated)
			}})
			h.Fire(txn...)
			if got := repeated.take(); !slices.Equal(got, want) {
				t.Errorf("events of the watch that was added again = %q, want %q", got, want)
			}
			if got := added.take(); len(got) > 0 {
				t.Errorf("events of the new watch = %q, want none", got)
			}
			h.Fire(txn...)
			if got := added.take(); !slices.Equal(got, want) {
				t.Errorf("events of the next transaction = %q, want %q", got, want)
			}
		})
	}
}
