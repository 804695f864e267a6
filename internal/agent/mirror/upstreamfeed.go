package mirror

import (
	"context"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

// Feed opens a change feed directly from the upstream, unless q.Cached lets the cache serve it. To
// serve other agents from the cache, use [Tier.RelayFeeder].
//
// In the replicated tree, the feed is ordered with the reads of Go callers. Its first complete
// state includes every commit that they had seen before the call, unless no quorum is reachable.
// Their later reads include every change that the feed has delivered.
func (t *Tier) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.Cached {
		return t.newClientFeed(q, true)
	}
	generation, start := t.mirror.generation.Load(), t.marks.of(0).zxid
	f, err := t.up.Feed(q)
	if err != nil {
		return nil, err
	}
	return &upstreamFeed{Feed: f, t: t, generation: generation, start: start}, nil
}

// upstreamFeed implements [Tier.Feed]. A feed from a relay can be ahead of the agent's member and
// of its cache, or behind them.
type upstreamFeed struct {
	tiers.Feed

	t          *Tier
	generation uint32     // Mirror.generation, which identifies the cluster of the zxids
	start      tiers.Zxid // the first complete state must include this commit
	begun      bool       // a batch has arrived
	changed    bool       // the current update has changes
}

func (f *upstreamFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.Feed.Next(ctx)
	if err != nil {
		return nil, err
	}
	if generation := f.t.mirror.generation.Load(); generation != f.generation {
		if f.begun {
			return b, nil // the previous cluster's feed is about to end
		}
		f.generation, f.start = generation, 0
	}
	f.begun = true
	f.changed = f.changed || b.RenewAll || len(b.Renewed)+len(b.Changes) > 0
	if !b.Complete {
		return b, nil
	}
	if f.mustCatchUp(b.Progress.Zxid) {
		f.RequestProgress()
		return &tiers.Batch{Renewed: b.Renewed, RenewAll: b.RenewAll, Changes: b.Changes}, nil
	}
	if f.changed { // an idle feed shows no commit, and must not cause cache misses
		f.t.marks.raiseAll(b.Progress.Zxid)
	}
	f.start, f.changed = 0, false
	return b, nil
}

// mustCatchUp reports whether the state at zxid z must be merged into a later update. Only feeds of
// the replicated tree have a zxid.
func (f *upstreamFeed) mustCatchUp(z tiers.Zxid) bool {
	return z != 0 && z < f.start && !f.t.up.inOutage()
}

var _ feed.ProgressRequester = (*upstreamFeed)(nil)

// RequestProgress implements [feed.ProgressRequester].
func (f *upstreamFeed) RequestProgress() { feed.RequestProgress(f.Feed) }
