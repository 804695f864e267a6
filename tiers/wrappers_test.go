package tiers_test

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

// A type that wraps a tier must not hide the tier's optional interfaces, such as tiers.Feeder.
func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "identityTier",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return tiers.As(inner, tiers.Identity{Scheme: "digest", ID: "owner:hash"})
		},
		Routable: true,
	})
}

// watcherIdentities records the identities of the last watcher that was added.
type watcherIdentities struct {
	tiers.Tier
	got []tiers.Identity
}

func (r *watcherIdentities) AddWatch(_ string, _ tiers.Scope, w tiers.Watcher) error {
	r.got = w.(tiers.IdentifiedWatcher).Identities()
	return nil
}

func TestNestedAsGivesWatchersAllIdentities(t *testing.T) {
	want := []tiers.Identity{{Scheme: "digest", ID: "ann:a"}, {Scheme: "digest", ID: "bob:b"}}
	for _, w := range []tiers.Watcher{struct{ tiers.Watcher }{}, struct{ tiers.SessionWatcher }{}} {
		inner := new(watcherIdentities)
		tiers.As(tiers.As(inner, want[0]), want[1]).AddWatch("/a", tiers.ScopePersistent, w)
		if !slices.Equal(inner.got, want) {
			t.Errorf("identities of a %T = %v, want %v", w, inner.got, want)
		}
	}
}
