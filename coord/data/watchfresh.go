package data

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// OnFresh makes [Watch] report how stale its consumer's state may be. Watch calls f with a time
// such that the events so far include every write that was acknowledged before it. The state is
// therefore at most time.Since(asOf) old. On an eventual route, the time is the member's estimate,
// as in tiers.View.Staleness.
//
// Watch calls f after the Complete event, and then about once a second or more often, even if
// nothing changes. Each time is later than the previous one. The calls stop while the node has no
// contact with a quorum. They run on the consumer's goroutine, between groups of events, so they
// also reveal a slow consumer.
func OnFresh(f func(asOf time.Time)) Option { return func(o *options) { o.onFresh = f } }

// reportFresh passes asOf to the application, unless it has received that time or a later one. A
// partitioned member's estimate for an eventual route advances once it has given up on its peers, so
// that is not reported without a quorum.
func (w *watch) reportFresh(asOf time.Time) {
	if w.onFresh == nil || !asOf.After(w.fresh) {
		return
	}
	if w.tier.Contract(w.top).ReplicatedZxids || !tiers.Alone(w.tree) {
		w.fresh = asOf
		w.onFresh(asOf)
	}
}

// pollFreshness makes the poller check the tiers that the watch has read, and starts it if needed.
func (w *watch) pollFreshness(ctx context.Context) {
	if w.onFresh == nil {
		return
	}
	w.mu.Lock()
	paths := slices.Collect(maps.Values(w.tierPaths))
	w.mu.Unlock()
	if w.poller != nil {
		w.poller.setPaths(paths)
		return
	}
	w.poller = &poller{tier: w.tier, top: w.top, wake: w.changes.wake, paths: paths}
	w.background.Go(func() { w.poller.run(ctx) })
}

// pollInterval matches the interval at which an idle change feed reports its freshness.
const pollInterval = 500 * time.Millisecond

// poller determines the freshness of a watch that has no change feed. A watcher is notified of a
// change before a read can show it, so a read's staleness also applies to the notifications. The
// poller has its own goroutine, because a read can block for as long as an outage lasts.
type poller struct {
	tier tiers.Tier
	top  string
	wake notify.Signal // signaled when asOf advances

	mu    sync.Mutex
	paths []string  // one for each tier in the subtree; nil while a feed serves it; guarded by mu
	asOf  time.Time // the watcher has been notified of all earlier writes; guarded by mu
}

// setPaths replaces the paths to poll. It does nothing if p is nil.
func (p *poller) setPaths(paths []string) {
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.paths = paths
	}
}

// confirmed returns the result of the last successful poll, or zero if there is none or p is nil.
func (p *poller) confirmed() time.Time {
	if p == nil {
		return time.Time{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.asOf
}

func (p *poller) run(ctx context.Context) {
	for p.poll(ctx); retry.Sleep(ctx, pollInterval) == nil; {
		p.poll(ctx)
	}
}

// poll advances p.asOf if all reads succeed. An agent has set the watcher either in its cache or at
// its member, so poll reads from both.
func (p *poller) poll(ctx context.Context) {
	p.mu.Lock()
	paths := p.paths
	p.mu.Unlock()
	if len(paths) == 0 {
		return
	}
	began, staleness := time.Now(), time.Duration(0)
	read := func(t tiers.Tier, path string) bool {
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantNothing})
		staleness = max(staleness, v.Staleness)
		return err == nil
	}
	if !p.tier.Contract(p.top).Linearizable && !read(p.tier, p.top) {
		return
	}
	member := tiers.Uncached(p.tier)
	for _, path := range paths {
		if !read(member, path) {
			return
		}
	}
	p.mu.Lock()
	p.asOf = began.Add(-staleness)
	p.mu.Unlock()
	p.wake.Set()
}
