package mirror

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func createFor(path string, reader tiers.Identity) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path,
		ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: reader}, {Perms: tiers.PermCreate, Who: tiers.Anyone}}}
}

// identifiedUpstream is a member that checks ACLs against the agent's own identity, which is empty.
type identifiedUpstream struct{ *flakyUpstream }

func (u identifiedUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	q.Caller = nil
	return u.flakyUpstream.Feed(q)
}

func TestOfflineSubtreeComesFromOneCachedSubtree(t *testing.T) {
	ann := tiers.Identity{Scheme: "digest", ID: "ann:hash"}
	for _, c := range []struct {
		name, path string
		own        bool
		caller     []tiers.Identity
		want       []string // the readable paths
		err        error
	}{
		{name: "denied", path: "/a", want: []string{"/a", "/a/x"}},
		{name: "permitted", path: "/a", caller: []tiers.Identity{ann},
			want: []string{"/a", "/a/secret", "/a/secret/y", "/a/x"}},
		{name: "hidden from the agent", path: "/a", own: true, want: []string{"/a", "/a/x"}},
		{name: "digest may reveal more", path: "/a", own: true, caller: []tiers.Identity{ann},
			err: tiers.ErrUnavailable},
		{name: "address may permit", path: "/ip", err: tiers.ErrUnavailable},
		{name: "denied root", path: "/a/secret", err: tiers.ErrNoAuth},
		{name: "missing root", path: "/a/none", err: tiers.ErrNoNode},
		{name: "several subtrees", path: "/b", err: tiers.ErrUnavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				up := newFlakyUpstream(t, "one")
				up.do(t, create("/a"), create("/a/x"), createFor("/a/secret", ann), create("/a/secret/y"),
					create("/b"), create("/b/x"), create("/b/y"),
					create("/ip"), createFor("/ip/x", tiers.Identity{Scheme: "ip", ID: "10.0.0.1"}))
				var source Upstream = up
				if c.own {
					source = identifiedUpstream{up}
				}
				tier := Over(source, Options{Keep: []string{"/a", "/b/x", "/b/y", "/ip"}, Own: c.own})
				defer tier.Close()
				<-time.After(time.Second)
				up.disconnected.Store(true)

				v, err := tier.Read(t.Context(),
					tiers.Query{Path: c.path, Want: tiers.WantSubtree, Local: true, Caller: c.caller})
				if !errors.Is(err, c.err) {
					t.Fatalf("Read = %v, want %v", err, c.err)
				}
				var got []string
				for i, path := range v.Children {
					if v.Parts[i].Err == nil {
						got = append(got, path)
					}
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("paths = %q, want %q", got, c.want)
				}
			})
		})
	}
}

// delayingUpstream is a member whose feeds deliver each change after a delay.
type delayingUpstream struct {
	*flakyUpstream
	delay time.Duration
}

func (u delayingUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := u.flakyUpstream.Feed(q)
	return delayingFeed{f, u.delay}, err
}

type delayingFeed struct {
	tiers.Feed
	delay time.Duration
}

func (f delayingFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.Feed.Next(ctx)
	if err == nil && len(b.Changes) > 0 {
		err = retry.Sleep(ctx, f.delay)
	}
	return b, err
}

func TestFreshSubtreeWaitsBrieflyForCache(t *testing.T) {
	for _, c := range []struct {
		name, path string
		delay      time.Duration
		reads      int64 // at the member
	}{
		{"cache catches up", "/a", minCatchUp / 2, 1},
		{"cache lags", "/a", 5 * time.Second, 2},
		{"not cached", "/b", 0, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				up := newFlakyUpstream(t, "one")
				up.do(t, create("/a"), create("/b"))
				tier := Over(delayingUpstream{up, c.delay}, Options{Keep: []string{"/a"}})
				defer tier.Close()
				<-time.After(c.delay + time.Second)
				up.do(t, create(c.path+"/new"))
				up.reads.Store(0)

				began := time.Now()
				q := tiers.Query{Path: c.path, Want: tiers.WantSubtree, Fresh: true, Local: true}
				v, err := tier.Read(t.Context(), q)
				if err != nil || !slices.Contains(v.Children, c.path+"/new") || v.Staleness != 0 {
					t.Errorf("Read = %+v, %v, want the new znode without staleness", v, err)
				}
				if took := time.Since(began); took > minCatchUp {
					t.Errorf("Read took %v, want at most %v", took, minCatchUp)
				}
				if got := up.reads.Load(); got != c.reads {
					t.Errorf("the member served %d reads, want %d", got, c.reads)
				}

				up.disconnected.Store(true)
				if _, err := tier.Read(t.Context(), q); !errors.Is(err, tiers.ErrUnavailable) {
					t.Errorf("Read without a member = %v, want ErrUnavailable", err)
				}
			})
		})
	}
}

// A relay can hide a znode from the cache that the member shows to the caller.
func TestFreshSubtreeIncludesZnodesHiddenFromCache(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		host := tiers.Identity{Scheme: "ip", ID: "10.0.0.1"}
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"), create("/a/x"), createFor("/a/x/hidden", host))
		tier := Over(identifiedUpstream{up}, Options{Keep: []string{"/a"}, Own: true})
		defer tier.Close()
		<-time.After(time.Second)

		v, err := tier.Read(t.Context(), tiers.Query{
			Path: "/a", Want: tiers.WantSubtree, Fresh: true, Local: true, Caller: []tiers.Identity{host},
		})
		if want := []string{"/a", "/a/x", "/a/x/hidden"}; err != nil || !slices.Equal(v.Children, want) {
			t.Errorf("Read = %q, %v, want %q", v.Children, err, want)
		}
	})
}
