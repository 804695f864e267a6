package mirror

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// A cached tier satisfies the contract of its upstream.
func TestMirrorConformsToTierContract(t *testing.T) {
	local := memtier.Full
	local.Tier, local.Linearizable = "readonly", false
	for name, o := range map[string]Options{
		"cache on demand": {}, "cache everything": {Keep: []string{"/"}}, "cache disabled": {Room: -1},
	} {
		t.Run(name, func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{
				Bubble: faketime.Test,
				New: func(t *testing.T, _ int) *tiertest.Cluster {
					tree := memtier.New(memtier.Options{Contract: local})
					sessions := memtier.NewSessions(tree, time.Second, time.Minute)
					up := &fakeUpstream{Tier: sessions.Tier(), tree: tree}
					tier := Over(up, o)
					t.Cleanup(func() {
						tier.Close()
						sessions.Stop()
						tree.Close()
						t.Logf("%d reads reached the upstream", up.reads.Load())
					})
					// With any watch registered, a write returns only once the caches reflect it.
					// The suite expects that of feeds.
					tier.mirror.hub.Add("/elsewhere", tiers.ScopeData, new(events))
					m := tiertest.Member{Tier: tier, Sessions: tier.Sessions(sessions)}
					if o.Room >= 0 {
						m.Feeder = tier.mirror
					}
					return &tiertest.Cluster{Members: []tiertest.Member{m}}
				},
			})
		})
	}
}

// slowUpstream delays every batch that contains changes.
type slowUpstream struct {
	*fakeUpstream
	by time.Duration
}

func (s slowUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := s.fakeUpstream.Feed(q)
	return delayedFeed{f, s.by}, err
}

type delayedFeed struct {
	tiers.Feed
	by time.Duration
}

func (l delayedFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := l.Feed.Next(ctx)
	if err == nil && len(b.Changes) > 0 {
		<-time.After(l.by)
	}
	return b, err
}

// A read never returns a change before its watch event is delivered. If the cache lags for longer
// than readBarrierTimeout, the read fails.
func TestReadWaitsForWatchEvent(t *testing.T) {
	for _, by := range []time.Duration{2 * time.Second, 15 * time.Second} {
		faketime.Test(t, func(t *testing.T) {
			local := memtier.Full
			local.Tier, local.Linearizable = "readonly", false
			tree := memtier.New(memtier.Options{Contract: local})
			defer tree.Close()
			do := func(op tiers.Op) tiers.Zxid {
				r, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{op}})
				if err != nil {
					t.Fatal(err)
				}
				return r.Zxid
			}
			do(create("/a"))
			tier := Over(slowUpstream{&fakeUpstream{Tier: tree, tree: tree}, by},
				Options{Keep: []string{"/a"}})
			defer tier.Close()
			for tier.mirror.find("/a") == nil || !tier.mirror.find("/a").Wait(t.Context()) {
				<-time.After(time.Second)
			}
			watcher := new(events)
			if err := tier.AddWatch("/a", tiers.ScopePersistent, watcher); err != nil {
				t.Fatal(err)
			}
			q := tiers.Query{Path: "/a", Want: tiers.WantData, AtLeast: do(set("/a", "new"))}
			v, err := tier.Read(t.Context(), q)
			switch got := watcher.take(); {
			case by < readBarrierTimeout && (err != nil || string(v.Data) != "new" || len(got) != 1):
				t.Errorf("Read() = %q, %v after events %q; want the new data after one event",
					v.Data, err, got)
			case by > readBarrierTimeout && (!errors.Is(err, tiers.ErrUnavailable) || v.Data != nil):
				t.Errorf("Read() = %q, %v; want no data and ErrUnavailable", v.Data, err)
			}
		})
	}
}

// The time that an upstream response waits for watch events counts toward its staleness.
func TestStalenessIncludesBarrierWait(t *testing.T) {
	for _, bound := range []time.Duration{0, 100 * time.Millisecond} {
		faketime.Test(t, func(t *testing.T) {
			local := memtier.Full
			local.Tier, local.Linearizable, local.MaxStaleness = "readonly", false, bound
			tree := memtier.New(memtier.Options{Contract: local})
			defer tree.Close()
			do := func(op tiers.Op) tiers.Zxid {
				r, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{op}})
				if err != nil {
					t.Fatal(err)
				}
				return r.Zxid
			}
			do(create("/a"))
			up := slowUpstream{&fakeUpstream{Tier: tree, tree: tree}, 300 * time.Millisecond}
			tier := Over(up, Options{Keep: []string{"/a"}})
			defer tier.Close()
			if err := tier.AddWatch("/a", tiers.ScopePersistent, new(events)); err != nil {
				t.Fatal(err)
			}
			z, begun := do(set("/a", "new")), time.Now()
			v, err := tier.Read(t.Context(), tiers.Query{Path: "/a", Want: tiers.WantData,
				AtLeast: z})
			if took := time.Since(begun); bound == 0 &&
				(err != nil || v.Staleness < took || took == 0) {
				t.Errorf("Staleness = %v after waiting %v (error: %v), want at least the nonzero wait",
					v.Staleness, took, err)
			}
			if bound > 0 && !errors.Is(err, tiers.ErrStale) {
				t.Errorf("MaxStaleness %v: Read() = staleness %v, %v; want ErrStale",
					bound, v.Staleness, err)
			}
		})
	}
}

func TestBadVersionIsReturnedAfterWatchEvent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		local := memtier.Full
		local.Tier, local.Linearizable = "readonly", false
		tree := memtier.New(memtier.Options{Contract: local})
		defer tree.Close()
		for _, op := range []tiers.Op{create("/a"), set("/a", "1")} {
			if _, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		up := slowUpstream{&fakeUpstream{Tier: tree, tree: tree}, 300 * time.Millisecond}
		tier := Over(up, Options{Keep: []string{"/a"}})
		defer tier.Close()
		watcher := new(events)
		if err := tier.AddWatch("/a", tiers.ScopePersistent, watcher); err != nil {
			t.Fatal(err)
		}
		mine := set("/a", "mine")
		mine.Version = 1
		if _, err := tiers.Do(t.Context(), tree,
			tiers.Txn{Ops: []tiers.Op{set("/a", "2")}}); err != nil {
			t.Fatal(err)
		}
		_, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{mine}})
		if got := watcher.take(); !errors.Is(err, tiers.ErrBadVersion) || len(got) != 1 {
			t.Errorf("Do() = %v after events %q, want ErrBadVersion after one event", err, got)
		}
	})
}

// A progress report can overtake the events of other subtrees, so it must not raise a result's
// zxid.
func TestCachedZxidDoesNotPassLatestResponse(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		seen := s.tree.Zxid()
		up := feedsOf(s.tree)
		up.seen.Store(int64(seen))
		m := New(up, Options{})
		defer m.Close()
		m.Keep("/a")
		expectWrite(t, s.tree, create("/b"), nil)
		<-time.After(time.Second)
		if v, _, _ := m.Read(&tiers.Query{Path: "/a"}); v.Zxid != seen {
			t.Errorf("zxid of the cached read = %d, want %d", v.Zxid, seen)
		}
	})
}

// positionlessUpstream sends batches without positions, like a custom tier.
type positionlessUpstream struct{ *fakeUpstream }

func (u positionlessUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := u.fakeUpstream.Feed(q)
	return positionlessFeed{f}, err
}

type positionlessFeed struct{ tiers.Feed }

func (f positionlessFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.Feed.Next(ctx)
	if err == nil {
		b.Progress = tiers.Progress{} // the batch has no other reader
	}
	return b, err
}

func TestFeedWithoutPositionsCatchesUpByFreshness(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		local := memtier.Full
		local.Tier, local.Linearizable = "readonly", false
		tree := memtier.New(memtier.Options{Contract: local})
		defer tree.Close()
		expectWrite(t, tree, create("/a"), nil)
		up := positionlessUpstream{&fakeUpstream{Tier: tree, tree: tree}}
		tier := Over(up, Options{Keep: []string{"/a"}})
		defer tier.Close()
		<-time.After(1100 * time.Millisecond)
		expectWrite(t, tier, create("/b"), nil)
		for _, want := range []int64{1, 0} {
			_, err := tier.Read(t.Context(), tiers.Query{Path: "/a"})
			if got := up.reads.Swap(0); err != nil || got != want {
				t.Errorf("Read() = %v with %d upstream reads, want success with %d", err, got, want)
			}
			<-time.After(time.Second)
		}
	})
}
