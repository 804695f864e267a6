package mirror

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// unevenUpstream delays the changes in the feeds of one path. Like a member that has authenticated
// the agent, it ignores the claim to be a superuser.
type unevenUpstream struct {
	*fakeUpstream
	slowPath string
	feeds    atomic.Int64
}

func (u *unevenUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	u.feeds.Add(1)
	if tiers.IsSuper(q.Caller) {
		q.Caller = nil
	}
	if q.Path == u.slowPath {
		return slowUpstream{u.fakeUpstream, 300 * time.Millisecond}.Feed(q)
	}
	return u.fakeUpstream.Feed(q)
}

// onCachedRoutes runs f for a readonly and an eventual route. The tier has cached /a/b and then /a,
// separately.
func onCachedRoutes(t *testing.T, slowPath string, f func(*testing.T, *unevenUpstream, *Tier)) {
	t.Helper()
	for name, replicated := range map[string]bool{"readonly": true, "eventual": false} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				contract := memtier.Full
				contract.Tier, contract.Linearizable, contract.ReplicatedZxids = name, false, replicated
				tree := memtier.New(memtier.Options{Contract: contract})
				defer tree.Close()
				applyOps(t, tree, create("/a"), create("/a/b"))
				up := &unevenUpstream{fakeUpstream: &fakeUpstream{Tier: tree, tree: tree},
					slowPath: slowPath}
				tier := Over(up, Options{Keep: []string{"/a/b", "/a"}, Own: true})
				defer tier.Close()
				<-time.After(time.Second)
				f(t, up, tier)
			})
		})
	}
}

func applyOps(t *testing.T, tier tiers.Tier, ops ...tiers.Op) {
	t.Helper()
	if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: ops}); err != nil {
		t.Fatal(err)
	}
}

func openClientFeed(t *testing.T, tier *Tier, caller ...tiers.Identity) tiers.Feed {
	t.Helper()
	f, err := tier.Feed(tiers.FeedQuery{Path: "/a", Caller: caller, Cached: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	return f
}

// nextChanges returns the next update that has changes, as path=value.
func nextChanges(t *testing.T, f tiers.Feed) (changes []string) {
	t.Helper()
	for {
		b, err := f.Next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range b.Changes {
			changes = append(changes, c.Path+"="+string(c.Data))
		}
		if b.Complete && len(changes) > 0 {
			return changes
		}
	}
}

// The write adds a barrier only to the inner subtree, and the feed comes from the outer one.
func TestClientFeedStartsWithOwnWrites(t *testing.T) {
	onCachedRoutes(t, "/a", func(t *testing.T, up *unevenUpstream, tier *Tier) {
		applyOps(t, tier, set("/a/b", "own"))
		if got := nextChanges(t, openClientFeed(t, tier)); !slices.Contains(got, "/a/b=own") {
			t.Errorf("initial state = %q, want the client's write", got)
		}
		if n := up.feeds.Load(); n != 3 {
			t.Errorf("the upstream has served %d feeds, want only those of the two subtrees and of the service settings", n)
		}
	})
}

func TestReadIncludesChangesOfClientFeed(t *testing.T) {
	onCachedRoutes(t, "/a/b", func(t *testing.T, up *unevenUpstream, tier *Tier) {
		f := openClientFeed(t, tier)
		nextChanges(t, f)
		<-time.After(time.Second)
		applyOps(t, up.tree, set("/a/b", "new"))
		nextChanges(t, f)
		v, err := tier.Read(t.Context(), tiers.Query{Path: "/a/b", Want: tiers.WantData})
		if err != nil || string(v.Data) != "new" {
			t.Errorf("Read after the change = %q, %v, want new", v.Data, err)
		}
	})
}

func TestClientFeedUsesMemberForZnodesThatCacheLacks(t *testing.T) {
	onCachedRoutes(t, "", func(t *testing.T, up *unevenUpstream, tier *Tier) {
		owner := tiers.Identity{Scheme: "digest", ID: "owner:secret"}
		secret := create("/a/secret")
		secret.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}
		applyOps(t, up.tree, secret)
		<-time.After(time.Second)
		f := openClientFeed(t, tier, owner)
		if !tier.Contract("/a").ReplicatedZxids {
			if _, err := f.Next(t.Context()); !errors.Is(err, tiers.ErrContract) {
				t.Errorf("Next = %v, want ErrContract", err)
			}
		} else if got := nextChanges(t, f); !slices.Contains(got, "/a/secret=") {
			t.Errorf("initial state = %q, want the znode that only the caller may read", got)
		}
	})
}
