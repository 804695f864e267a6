package mirror

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func scanOf(path string) tiers.Query {
	return tiers.Query{Path: path, Want: tiers.WantScan, Scan: &tiers.Scan{Want: tiers.WantData}}
}

func TestOfflineScanComesFromOneCachedSubtree(t *testing.T) {
	ann := tiers.Identity{Scheme: "digest", ID: "ann:hash"}
	for _, c := range []struct {
		name, path string
		own        bool
		entries    int
		err        error
	}{
		{name: "cached", path: "/a", entries: 2},
		{name: "missing", path: "/a/none", err: tiers.ErrNoNode},
		{name: "child hidden from the agent", path: "/a", own: true, err: tiers.ErrContract},
	} {
		t.Run(c.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				up := newFlakyUpstream(t, "one")
				up.do(t, create("/a"), create("/a/x"), createFor("/a/secret", ann))
				var source Upstream = up
				if c.own {
					source = identifiedUpstream{up}
				}
				tier := Over(source, Options{Keep: []string{"/a"}, Own: c.own})
				defer tier.Close()
				<-time.After(time.Second)
				up.disconnected.Store(true)

				q := scanOf(c.path)
				q.Caller = []tiers.Identity{ann}
				v, err := tier.Read(t.Context(), q)
				if !errors.Is(err, c.err) || err == nil && len(v.Page.Entries) != c.entries {
					t.Errorf("scan = %+v, %v; want %d entries, %v", v.Page, err, c.entries, c.err)
				}
			})
		})
	}
}

func TestScannedValuesOfRoutePrefixStayReadableOffline(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"))
		tier := Over(up, Options{})
		defer tier.Close()
		for range 2 {
			if _, err := tier.Read(t.Context(), scanOf("/")); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(time.Second)
		up.disconnected.Store(true)
		if _, err := tier.Read(t.Context(), tiers.Query{Path: "/a", Want: tiers.WantData}); err != nil {
			t.Errorf("offline read of a scanned value = %v, want success", err)
		}
	})
}

// laggingUpstream delays the changes of the subtree /slow.
type laggingUpstream struct{ *flakyUpstream }

func (u laggingUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.Path == "/slow" {
		return delayingUpstream{u.flakyUpstream, 5 * time.Second}.Feed(q)
	}
	return u.flakyUpstream.Feed(q)
}

func TestCachedPageDoesNotLetLaterReadGoBack(t *testing.T) {
	deny := tiers.Op{Kind: tiers.OpSetACL, Path: "/fast/x", Version: tiers.AnyVersion,
		ACL: []tiers.ACL{{Perms: tiers.PermAdmin, Who: tiers.Anyone}}}
	for name, c := range map[string]struct {
		scan   tiers.Scan
		change tiers.Op // of an entry, but not of its directory's Stat
	}{
		"values":      {tiers.Scan{Want: tiers.WantData}, create("/fast/x/new")},
		"denial":      {tiers.Scan{Want: tiers.WantData}, deny},
		"descendants": {tiers.Scan{Want: tiers.WantNothing, Deep: true}, create("/fast/x/new")},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				up := newFlakyUpstream(t, "one")
				up.do(t, create("/fast"), create("/fast/x"), create("/slow"))
				tier := Over(laggingUpstream{up}, Options{Keep: []string{"/fast", "/slow"}})
				defer tier.Close()
				<-time.After(time.Minute)
				up.do(t, create("/slow/new"))
				up.do(t, c.change)
				<-time.After(time.Second)

				reads := up.reads.Load()
				_, err := tier.Read(t.Context(), tiers.Query{
					Path: "/fast", Want: tiers.WantScan, Scan: &c.scan, Caller: []tiers.Identity{tiers.Anyone},
				})
				if err != nil || up.reads.Load() != reads {
					t.Fatalf("scan = %v after %d reads of the member, want a cached page", err, up.reads.Load()-reads)
				}
				if _, err := tier.Read(t.Context(), tiers.Query{Path: "/slow/new"}); err != nil {
					t.Errorf("read of a znode that is older than the page = %v, want success", err)
				}
			})
		})
	}
}

// zxidlessUpstream presents the tree as one without zxids, like that of an eventual route.
type zxidlessUpstream struct{ *flakyUpstream }

func (u zxidlessUpstream) Contract(string) tiers.Contract {
	c := memtier.Full
	c.Tier, c.Linearizable, c.ReplicatedZxids = "eventual", false, false
	return c
}

func TestEventualPageIsNotServedAcrossNestedSubtree(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		up := newFlakyUpstream(t, "one")
		up.do(t, create("/a"), create("/a/x"), create("/a/y"))
		tier := Over(zxidlessUpstream{up}, Options{Keep: []string{"/a"}})
		defer tier.Close()
		<-time.After(time.Second)
		q := scanOf("/a")
		if _, cached, err := tier.mirror.Read(&q); !cached || err != nil {
			t.Fatalf("scan of one subtree: cached = %v, %v; want a hit", cached, err)
		}

		tier.mirror.useSeparately("/a/y")
		<-time.After(time.Second)
		if _, cached, _ := tier.mirror.Read(&q); cached {
			t.Error("the enclosing subtree has served a value of the nested one")
		}
	})
}
