package mirror

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// feedSource is where a client's feed comes from.
type feedSource string

const (
	fromCache  feedSource = "the cache"
	fromMember feedSource = "the member"
	refused    feedSource = "a refusal"
)

// A member's feed of an eventual route may come from a relay that lacks the client's writes.
func TestClientFeedChoosesItsSource(t *testing.T) {
	owner := tiers.Identity{Scheme: "digest", ID: "owner:secret"}
	cases := map[string]struct {
		path               string
		options            Options
		uncached           bool
		readonly, eventual feedSource
	}{
		"cached on demand": {path: "/a", readonly: fromCache, eventual: fromCache},
		"kept": {path: "/a", options: Options{Room: -1, Keep: []string{"/a"}},
			readonly: fromCache, eventual: fromCache},
		"prefix of a route":     {path: "/other/route", readonly: fromCache, eventual: fromCache},
		"beside a hidden znode": {path: "/b/open", readonly: fromCache, eventual: fromCache},
		"above a hidden znode":  {path: "/b", readonly: fromMember, eventual: refused},
		"caching is disabled": {path: "/a", options: Options{Room: -1},
			readonly: fromMember, eventual: refused},
		"uncached view":          {path: "/a", uncached: true, readonly: fromMember, eventual: refused},
		"contains another route": {path: "/other", readonly: refused, eventual: refused},
	}
	for route, contract := range map[string]struct{ linearizable, replicated bool }{
		"strong": {true, true}, "readonly": {false, true}, "eventual": {false, false},
	} {
		for name, x := range cases {
			want := map[string]feedSource{
				"strong": fromMember, "readonly": x.readonly, "eventual": x.eventual,
			}[route]
			if x.readonly == refused {
				want = refused
			}
			t.Run(route+"/"+name, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					c := memtier.Full
					c.Tier, c.Linearizable, c.ReplicatedZxids = route, contract.linearizable, contract.replicated
					tree := memtier.New(memtier.Options{Contract: c})
					defer tree.Close()
					hidden := create("/b/hidden")
					hidden.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}
					applyOps(t, tree, create("/a"), create("/b"), create("/b/open"), hidden, create("/other"),
						create("/other/route"))
					tier := Over(&unevenUpstream{fakeUpstream: &fakeUpstream{Tier: tree, tree: tree}}, x.options)
					defer tier.Close()
					var view tiers.Feeder = tier
					if x.uncached {
						view = tier.Uncopied().(tiers.Feeder)
					}
					f, err := view.Feed(tiers.FeedQuery{Path: x.path, Caller: []tiers.Identity{owner}, Cached: true})
					if err != nil {
						t.Fatal(err)
					}
					defer f.Close()
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
					defer cancel()
					b, err := f.Next(ctx)
					got := fromCache
					switch {
					case errors.Is(err, tiers.ErrContract):
						got = refused
					case err != nil:
						t.Fatalf("Next() = %v, want %s", err, want)
					case !slices.ContainsFunc(b.Changes, func(c tiers.Change) bool { return c.Path == x.path }):
						t.Errorf("first batch = %+v, want %s", b, x.path)
					case tier.memberFeeds.Load() == 1:
						got = fromMember
					}
					if got != want {
						t.Errorf("the feed's source is %s (error: %v), want %s", got, err, want)
					}
				})
			})
		}
	}
}

// The cache has a znode that the agent may read, and its client may not.
func TestClientFeedFromCacheRespectsCallersPermissions(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		owner := tiers.Identity{Scheme: "digest", ID: "owner:secret"}
		secret := create("/a/dir/secret")
		secret.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}
		applyOps(t, up.tree, create("/a"), create("/a/dir"), secret)
		tier := Over(up, Options{Keep: []string{"/a"}})
		defer tier.Close()
		for _, caller := range []tiers.Identity{owner, tiers.Anyone, {Scheme: "digest", ID: "owner:x"}} {
			got := nextChanges(t, openClientFeed(t, tier, caller))
			if shown := slices.Contains(got, "/a/dir/secret="); shown != (caller == owner) {
				t.Errorf("initial state for %v = %q, want the secret only for its owner", caller, got)
			}
		}
	})
}
