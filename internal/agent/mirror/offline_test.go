package mirror

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// failingUpstream fails all reads, and its feeds deliver nothing after their first update.
type failingUpstream struct {
	*fakeUpstream
	cut, feedsOnly atomic.Bool
}

func (u *failingUpstream) Cut() bool       { return u.cut.Load() }
func (u *failingUpstream) FeedsOnly() bool { return u.feedsOnly.Load() }

func (u *failingUpstream) Connectivity() agentclient.Connectivity { return connectivityOf(u) }

func (u *failingUpstream) Read(context.Context, tiers.Query) (tiers.View, error) {
	return tiers.View{}, tiers.ErrUnavailable
}

func (u *failingUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := u.fakeUpstream.Feed(q)
	return &stallingFeed{Feed: f}, err
}

type stallingFeed struct {
	tiers.Feed
	loaded bool
}

func (f *stallingFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	if f.loaded {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	b, err := f.Feed.Next(ctx)
	f.loaded = err == nil && b.Complete
	return b, err
}

// A relay stays connected for a moment during every failover, which must not count as an outage.
func TestCacheOlderThanWriteIsServedOnlyAfterFailoverHasFailed(t *testing.T) {
	for name, write := range map[string]tiers.Op{"cached path": set("/a", "new"), "other path": create("/b")} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testOutageAfterWrite(t, write) })
		})
	}
}

func testOutageAfterWrite(t *testing.T, write tiers.Op) {
	readonly := memtier.Full
	readonly.Tier, readonly.Linearizable = "readonly", false
	tree := memtier.New(memtier.Options{Contract: readonly})
	defer tree.Close()
	do := func(tier tiers.Tier, op tiers.Op) {
		if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatalf("write %s: %v", op.Path, err)
		}
	}
	do(tree, create("/a"))
	up := &failingUpstream{fakeUpstream: &fakeUpstream{Tier: tree, tree: tree}}
	tier := Over(up, Options{Keep: []string{"/a"}})
	defer tier.Close()
	<-time.After(5 * time.Second) // until the cache is loaded
	do(tier, write)

	q := tiers.Query{Path: "/a", Want: tiers.WantData}
	up.feedsOnly.Store(true)
	if _, err := tier.Read(t.Context(), q); !errors.Is(err, tiers.ErrUnavailable) {
		t.Errorf("Read() during the failover = %v, want ErrUnavailable", err)
	}
	up.cut.Store(true)
	if _, err := tier.Read(t.Context(), q); err != nil {
		t.Errorf("Read() during the outage = %v, want the cached value", err)
	}
}
