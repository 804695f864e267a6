package memtier

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

// Feed implements [tiers.Feeder]. Feeds fail while the tier is unavailable or closed.
func (t *Tier) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := t.feeds.Feed(q)
	if err != nil {
		return nil, err
	}
	return &guardedFeed{f, t, q.Path}, nil
}

func newFeeder(t *Tier) *feed.Feeder {
	return feed.New(feed.Options{
		Tree: t.tree, Order: func() uint64 { return 1 },
		Fresh: func() (time.Time, bool) { return time.Now(), true },
	})
}

// guardedFeed wraps a feed so that it fails while the tier is unavailable or closed.
type guardedFeed struct {
	tiers.Feed
	t    *Tier
	path string
}

func (f *guardedFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.Feed.Next(ctx)
	f.t.mu.Lock()
	defer f.t.mu.Unlock()
	if refused := f.t.refusal(); refused != nil && ctx.Err() == nil {
		return nil, &tiers.OpError{Op: "feed", Path: f.path, Err: refused}
	}
	return b, err
}

func (f *guardedFeed) RequestProgress() { feed.RequestProgress(f.Feed) }
