package strata_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

type idleWatcher struct{}

func (idleWatcher) Notify(tiers.Event) {}

func TestRecursiveWatchBeyondMaxDepthNeedsItsZnode(t *testing.T) {
	for _, kind := range []string{"member", "agent"} {
		faketime.Test(t, func(t *testing.T) {
			app := newTopology(t, kind).app
			expect := func(path string, scope tiers.Scope, want error) {
				t.Helper()
				w := &tiers.WatchSpec{Watcher: idleWatcher{}, Scope: scope}
				if err := app.Tier().AddWatch(path, scope, w.Watcher); !errors.Is(err, want) {
					t.Errorf("%s: AddWatch(%.12s...) = %v, want %v", kind, path, err, want)
				}
				q := tiers.Query{Path: path, Want: tiers.WantNothing, Watch: w}
				if _, err := app.Tier().Read(t.Context(), q); !errors.Is(err, want) {
					t.Errorf("%s: Read(%.12s...) = %v, want %v", kind, path, err, want)
				}
				if got := app.Tier().Unwatch(w.Watcher, path, scope); got != (want == nil) {
					t.Errorf("%s: Unwatch(%.12s...) = %v, want %v", kind, path, got, want == nil)
				}
			}
			levels := strings.Repeat("/a", tiers.MaxDepth-1)
			for _, route := range []string{"/locks", "/config", "/services"} {
				expect(route+levels, tiers.ScopeRecursive, nil)
				expect(route+levels+"/a", tiers.ScopePersistent, nil)
				expect(route+levels+"/a", tiers.ScopeRecursive, tiers.ErrBadArguments)
			}

			// Only the eventual tier can create such a znode.
			for _, path := range []string{levels[:tiers.MaxDepth], levels, levels + "/a"} {
				must(app.Put(t.Context(), "/services"+path, nil))
			}
			expect("/services"+levels+"/a", tiers.ScopeRecursive, nil)
		})
	}
}
