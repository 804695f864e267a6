package feed

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

var (
	bob     = tiers.Identity{Scheme: "digest", ID: "bob:secret"}
	bobOnly = []tiers.ACL{{Perms: tiers.PermAll, Who: bob}}
)

// follower caches /a for one caller, and records every path that its feed has named.
type follower struct {
	tiertest.Copy
	feed tiers.Feed
}

func newFollower(t *testing.T, f *Feeder, caller ...tiers.Identity) *follower {
	t.Helper()
	r := &follower{Paths: make(map[string]bool)}
	r.feed = feed(t, f, r.Query("/a", caller, false))
	r.catchUp(t)
	return r
}

// catchUp applies the batches of the next second.
func (r *follower) catchUp(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := r.Follow(ctx, r.feed, func() bool { return false }); ctx.Err() == nil {
		t.Fatalf("Follow = %v, want it to continue", err)
	}
}

func TestFeedShowsZnodesAndDigestsAccordingToPermissions(t *testing.T) {
	const path = "/a/x"
	for perms := range tiers.PermAll + 1 {
		for _, grantee := range []tiers.Identity{ann, tiers.Anyone} {
			faketime.Test(t, func(t *testing.T) {
				_, ms, fs := newMembers(t, 0)
				acl := []tiers.ACL{bobOnly[0], {Perms: perms, Who: grantee}}
				owner, early := newFollower(t, fs[0], bob), newFollower(t, fs[0], ann)
				ms[0].commit(tiers.Change{Path: path, ACL: acl})
				owner.catchUp(t) // caches its batches, which ann must not share
				early.catchUp(t)
				var want []tiers.ACL
				if perms&tiers.PermRead != 0 {
					want = slices.Clone(acl)
					if perms&tiers.PermAdmin == 0 {
						want[0].Who.ID = "bob:x"
					}
				}
				for name, r := range map[string]*follower{
					"update": early, "initial load": newFollower(t, fs[0], ann),
				} {
					if got := r.Znodes[path].ACL; !slices.Equal(got, want) {
						t.Errorf("%s of a znode with ACL %v: got ACL %v, want %v", name, acl, got, want)
					}
					if want == nil && r.Paths[path] {
						t.Errorf("%s of a znode with ACL %v names it, want it hidden", name, acl)
					}
				}
			})
		}
	}
}

func TestFeedDeletesRevokedZnodeAndDoesNotNameHiddenOnes(t *testing.T) {
	for _, resumes := range []bool{false, true} {
		faketime.Test(t, func(t *testing.T) {
			_, ms, fs := newMembers(t, 1)
			ms[0].commit(tiers.Change{Path: "/a/deleted", ACL: bobOnly})
			r := newFollower(t, fs[0], ann)
			ms[0].commit(tiers.Change{Path: "/a/0", ACL: bobOnly},
				tiers.Change{Path: "/a/deleted", Deleted: true},
				tiers.Change{Path: "/a/created", ACL: bobOnly})
			if resumes {
				r.feed = feed(t, fs[0], r.Query("/a", []tiers.Identity{ann}, false))
			}
			r.catchUp(t)
			if _, cached := r.Znodes["/a/0"]; cached {
				t.Errorf("resumes = %v: the revoked znode is cached, want it deleted", resumes)
			}
			if r.Paths["/a/deleted"] || r.Paths["/a/created"] {
				t.Errorf("resumes = %v: the feed named %v, want no hidden znode", resumes, r.Paths)
			}
		})
	}
}

// New readers of a large subtree share the batches of its initial load.
func TestInitialLoadIsNotSharedWithReaderWhoMayNotSeeIt(t *testing.T) {
	for _, listedAsPublic := range []bool{false, true} {
		faketime.Test(t, func(t *testing.T) {
			_, ms, fs := newMembers(t, maxSyncZnodes+1)
			if listedAsPublic { // list the subtree, but do not read its znodes
				if _, err := feed(t, fs[0], tiers.FeedQuery{Path: "/a"}).Next(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			const private = "/a/7"
			ms[0].commit(tiers.Change{Path: private, Data: []byte("secret"), ACL: bobOnly})
			for _, caller := range []tiers.Identity{bob, ann} {
				f := feed(t, fs[0], tiers.FeedQuery{Path: "/a", Caller: []tiers.Identity{caller}})
				sent := false
				for complete := false; !complete; {
					b, err := f.Next(t.Context())
					if err != nil {
						t.Fatal(err)
					}
					for _, c := range b.Changes {
						sent = sent || c.Path == private && !c.Deleted
					}
					complete = b.Complete
				}
				if want := caller == bob; sent != want {
					t.Errorf("listed as public = %v: %v received %s = %v, want %v",
						listedAsPublic, caller, private, sent, want)
				}
			}
		})
	}
}

func TestACLsThatDifferInOneFieldHaveSeparateVisibility(t *testing.T) {
	classes := newClasses()
	classes.intern([]tiers.ACL{{Perms: tiers.PermRead, Who: ann}})
	for _, e := range []tiers.ACL{
		{Perms: tiers.PermWrite, Who: ann},
		{Perms: tiers.PermRead, Who: tiers.Identity{Scheme: "sasl", ID: ann.ID}},
		{Perms: tiers.PermRead, Who: tiers.Identity{Scheme: ann.Scheme, ID: "CN=bob"}},
	} {
		if got := classes.of([]tiers.ACL{e}).visibility([]tiers.Identity{ann}); got != hidden {
			t.Errorf("visibility of %v for ann = %d, want hidden", e, got)
		}
	}
}

func TestBusyHiddenZnodeDoesNotSilenceFeed(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		_, ms, fs := newMembers(t, 0)
		secret := tiers.Change{Path: "/a/x", ACL: bobOnly}
		ms[0].commit(secret)
		r := newFollower(t, fs[0], ann)

		const ticks = 6
		batches := 0
		for end := time.Now().Add(ticks * tickInterval); time.Now().Before(end); {
			ms[0].commit(secret)
			ctx, cancel := context.WithTimeout(t.Context(), tickSuppression/2)
			if _, err := r.feed.Next(ctx); err == nil {
				batches++
			}
			cancel()
		}
		if batches < ticks-1 {
			t.Errorf("the reader received %d batches in %d ticks, want one per tick", batches, ticks)
		}
	})
}
