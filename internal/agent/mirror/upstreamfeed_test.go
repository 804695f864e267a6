package mirror

import (
	"context"
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// scriptedUpstream serves feeds that return the batch in next.
type scriptedUpstream struct {
	*fakeUpstream
	next *tiers.Batch
	cut  bool
}

func (u *scriptedUpstream) Cut() bool { return u.cut }

func (u *scriptedUpstream) Connectivity() agentclient.Connectivity { return connectivityOf(u) }

func (u *scriptedUpstream) Feed(tiers.FeedQuery) (tiers.Feed, error) { return scriptedFeed{u}, nil }

type scriptedFeed struct{ u *scriptedUpstream }

func (f scriptedFeed) Next(context.Context) (*tiers.Batch, error) { return f.u.next, nil }
func (scriptedFeed) Close()                                       {}

// The client has seen zxid 10 when it opens the feed, which may come from a relay that lags.
func TestUpstreamFeedIsOrderedWithReads(t *testing.T) {
	type step struct {
		batch    *tiers.Batch
		complete bool       // as delivered
		mark     tiers.Zxid // later reads must include this commit
	}
	changes := []tiers.Change{{Path: "/a"}}
	state := func(z tiers.Zxid, changes []tiers.Change) *tiers.Batch {
		return &tiers.Batch{Changes: changes, Complete: true, Progress: tiers.Progress{Zxid: z}}
	}
	for name, x := range map[string]struct {
		offline bool
		rebuilt bool // the agent switches to another cluster before the first batch
		steps   []step
	}{
		"current source": {steps: []step{{state(10, changes), true, 10}, {state(12, changes), true, 12}}},
		"source lags": {steps: []step{
			{state(8, changes), false, 10}, {state(9, nil), false, 10}, {state(11, nil), true, 11},
		}},
		"source lags offline": {offline: true, steps: []step{{state(9, changes), true, 10}}},
		"rebuilt cluster":     {rebuilt: true, steps: []step{{state(3, changes), true, 3}}},
		"eventual route":      {steps: []step{{state(0, changes), true, 10}}},
		"update of several batches": {steps: []step{
			{state(10, changes), true, 10}, {&tiers.Batch{Changes: changes}, false, 10}, {state(13, nil), true, 13},
		}},
		"update that only deletes": {steps: []step{
			{state(10, changes), true, 10}, {&tiers.Batch{RenewAll: true}, false, 10}, {state(13, nil), true, 13},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				tree := memtier.New(memtier.Options{})
				defer tree.Close()
				up := &scriptedUpstream{fakeUpstream: &fakeUpstream{Tier: tree, tree: tree}, cut: x.offline}
				tier := Over(up, Options{Room: -1})
				defer tier.Close()
				tier.marks.observe(1, 10)
				f, err := tier.Feed(tiers.FeedQuery{Path: "/a"})
				if err != nil {
					t.Fatal(err)
				}
				defer f.Close()
				if x.rebuilt {
					tier.mirror.reset()
					tier.marks.forget()
				}
				for i, s := range x.steps {
					up.next = s.batch
					b, err := f.Next(t.Context())
					if err != nil || b.Complete != s.complete || len(b.Changes) != len(s.batch.Changes) {
						t.Fatalf("batch %d = %+v, %v; want the same changes, and Complete %t", i, b, err, s.complete)
					}
					if got := tier.marks.of(0).zxid; got != s.mark {
						t.Errorf("after batch %d, reads must include zxid %d, want %d", i, got, s.mark)
					}
				}
			})
		})
	}
}

func TestClientFeedsFromMemberAreLimited(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree := memtier.New(memtier.Options{})
		defer tree.Close()
		up := &scriptedUpstream{fakeUpstream: &fakeUpstream{Tier: tree, tree: tree}, next: &tiers.Batch{}}
		tier := Over(up, Options{})
		defer tier.Close()
		open := func(want error) tiers.Feed {
			t.Helper()
			f := openClientFeed(t, tier)
			if _, err := f.Next(t.Context()); !errors.Is(err, want) {
				t.Fatalf("Next() = %v, want %v", err, want)
			}
			return f
		}
		first := open(nil)
		for range maxMemberFeeds - 1 {
			open(nil)
		}
		open(tiers.ErrContract).Close()
		open(tiers.ErrContract)
		first.Close()
		first.Close()
		open(nil)
		open(tiers.ErrContract)
	})
}
