package strong

import (
	"crypto/sha256"
	"encoding/binary"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

var _ tiers.Feeder = (*Tier)(nil)

// Feed opens a stream of the changes that this member applies to a subtree, from which an agent
// updates its cache. A reader resumes from a zxid, so it can continue at any other member. After
// startup, the feed delivers nothing until the member has caught up or serves its saved state.
func (t *Tier) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if t.removed.Load() || t.diverged() != nil {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: t.unavailable()}
	}
	return t.feeder.Feed(q)
}

func newFeeder(t *Tier) *feed.Feeder {
	var order atomic.Uint64 // cached hash of the cluster's secret, which never changes
	return feed.New(feed.Options{
		Tree: t.tree, Fresh: t.CaughtUp, Saved: t, Order: func() uint64 {
			if order.Load() == 0 {
				if key := t.tree.Key(); key != nil {
					sum := sha256.Sum256(append([]byte("order of changes "), key...))
					order.Store(binary.BigEndian.Uint64(sum[:]))
				}
			}
			return order.Load()
		},
	})
}
