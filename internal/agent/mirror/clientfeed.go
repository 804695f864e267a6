package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

// maxMemberFeeds limits the feeds with FeedQuery.Cached that come from the member. Together with
// maxCopies, it stays below the 4,096 feeds that a member allows per connection.
const maxMemberFeeds = 512

var (
	errUncacheable = fmt.Errorf("a change feed is %w: the agent cannot cache the whole subtree",
		tiers.ErrContract)
	errCacheLags = fmt.Errorf("a change feed is %w: the agent's cache lacks recent writes",
		tiers.ErrContract)
	errTooManyFeeds = fmt.Errorf("a change feed is %w: the agent has reached its limit of %d",
		tiers.ErrContract, maxMemberFeeds)
)

// clientFeed serves a query with FeedQuery.Cached. Its first Next chooses the source, because that
// may require loading the subtree:
//
//   - The cache serves a readonly or eventual route. The first state includes everything that this
//     process has written or seen, unless the agent is offline and the caller holds no lock.
//   - The member serves a strong route. It also serves a readonly route if caching is disabled, or
//     if it may show the caller znodes that the cache may not.
//   - Any other subtree is refused with tiers.ErrContract. That includes eventual ones that only the
//     member could serve, because a relay could then answer without the caller's own writes.
//
// Before Next returns a state, it ensures that later cached reads are not older.
type clientFeed struct {
	t        *Tier
	q        tiers.FeedQuery
	useCache bool
	ctx      context.Context // canceled by Close, under mu
	cancel   context.CancelFunc

	copy    *Copy // the source, or nil if that is the member; owned by Next
	partial bool  // the last batch was not complete; owned by Next

	mu      sync.Mutex
	source  tiers.Feed // nil until the first Next has opened it; written by Next under mu
	counted bool       // the feed counts in Tier.memberFeeds; guarded by mu
}

func (t *Tier) newClientFeed(q tiers.FeedQuery, useCache bool) (tiers.Feed, error) {
	if !tiers.ValidPath(q.Path) || !q.Have.Valid() {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: tiers.ErrBadArguments}
	}
	q.Cached = false
	f := &clientFeed{t: t, q: q, useCache: useCache}
	f.ctx, f.cancel = context.WithCancel(t.mirror.ctx)
	return f, nil
}

// Close ends the feed.
func (f *clientFeed) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cancel()
	if f.source != nil {
		f.source.Close()
	}
	if f.counted {
		f.counted = false
		f.t.memberFeeds.Add(-1)
	}
}

var _ feed.ProgressRequester = (*clientFeed)(nil)

// RequestProgress implements [feed.ProgressRequester].
func (f *clientFeed) RequestProgress() {
	f.mu.Lock()
	defer f.mu.Unlock()
	feed.RequestProgress(f.source)
}

// Next waits for the next batch.
func (f *clientFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	if f.source == nil {
		if err := f.open(ctx); err != nil {
			return nil, &tiers.OpError{Op: "feed", Path: f.q.Path, Err: err}
		}
	}
	b, err := f.source.Next(ctx)
	switch {
	case err != nil, f.copy == nil:
		return b, err
	case b.Complete && !b.Whole: // the next feed comes from the member
		f.source.Close()
		return nil, &tiers.OpError{Op: "feed", Path: f.q.Path, Err: errHidden}
	}
	return f.observe(b), nil
}

// open chooses and opens the source.
func (f *clientFeed) open(caller context.Context) error {
	ctx, cancel := context.WithCancel(caller)
	defer cancel()
	defer context.AfterFunc(f.ctx, cancel)()
	t, cached := f.t, f.q
	cached.Caller = t.mirror.cacheCaller(f.q.Caller)
	c, err := f.chooseCopy(ctx, cached.Caller)
	if c != nil {
		err = t.awaitKnownWrites(ctx, c)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case caller.Err() != nil:
		return ctxerr.Of(caller)
	case f.ctx.Err() != nil:
		return tiers.ErrClosed
	case err != nil:
		return err
	case c != nil:
		c.readers.Add(1)
		f.copy, f.source = c, &reader{c: c, q: cached, over: make(chan struct{})}
		return nil
	case !t.up.isReplicated(f.q.Path):
		return errUncacheable
	}
	if t.memberFeeds.Add(1) > maxMemberFeeds {
		err = errTooManyFeeds
	} else {
		f.source, err = t.Feed(f.q)
	}
	if f.counted = err == nil; !f.counted {
		t.memberFeeds.Add(-1)
	}
	return err
}

// feedPoll returns the delays at which a feed checks a cached subtree that it is waiting for.
func feedPoll() retry.Backoff { return retry.Backoff{Min: time.Millisecond, Max: offlinePoll} }

// chooseCopy waits for a cached subtree that can show the caller every znode of the feed. It
// returns nil if the member must serve the feed.
func (f *clientFeed) chooseCopy(ctx context.Context, caller []tiers.Identity) (*Copy, error) {
	t, path := f.t, f.q.Path
	for poll := feedPoll(); ; {
		if t.up.spansRoutes(path) {
			return nil, errUncacheable
		}
		if !f.useCache || t.up.Contract(path).Linearizable {
			return nil, nil
		}
		onDemand := t.room > 0 && !tiers.AtOrBelow(path, tiers.PiecesPath)
		c := t.use(path)
		if c == nil && onDemand {
			c = t.mirror.use(path) // reads do not cache a route's prefix
		}
		switch {
		case c == nil && onDemand:
			return nil, errUncacheable
		case c == nil:
			return nil, nil
		}
		loaded := c.Wait(ctx)
		offline := t.up.offline(t.up.isReplicated(path))
		serves, whole, visible := c.feedState(path, caller)
		// A larger subtree can have a fault that the watched one does not share.
		narrow := onDemand && c.path != path &&
			(serves && !whole && !offline || !loaded && (c.feedless.Load() || t.up.FeedsOnly()))
		switch {
		case visible:
			return c, nil
		case narrow && t.mirror.useSeparately(path) != c:
			continue
		case serves && !offline:
			return nil, nil
		case serves, !loaded && c.feedless.Load():
			return nil, errUncacheable
		}
		if err := poll.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// superCaller returns the identities that the cache claims for its feeds. Unless the member trusts
// the agent, it uses the agent's own instead.
func superCaller() []tiers.Identity { return []tiers.Identity{{Scheme: "super"}} }

// cacheCaller returns the identities with which the cache checks the ACLs of a local caller.
func (m *Mirror) cacheCaller(caller []tiers.Identity) []tiers.Identity {
	if m.cfg.Own && !tiers.IsAnyone(caller) {
		return superCaller()
	}
	return slices.DeleteFunc(slices.Clone(caller), isRedacted)
}

// feedState reports whether c serves reads of path, whether it also has all its znodes, and whether
// the caller may also read all of those at and below path.
func (c *Copy) feedState(path string, caller []tiers.Identity) (serves, whole, visible bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	serves = c.ctx.Err() == nil && c.canServe() && !c.predatesMove(path)
	whole = serves && c.whole
	return serves, whole, whole && (tiers.IsSuper(caller) || c.allReadable(path, caller))
}

// allReadable reports whether the caller may read every cached znode at and below path. The caller
// must hold c.mu.
func (c *Copy) allReadable(path string, caller []tiers.Identity) bool {
	if n := c.nodes[path]; n != nil && !n.readableBy(caller) {
		return false
	}
	for name := range (lockedCopy{c}).Children(path) {
		if !c.allReadable(strings.TrimSuffix(path, "/")+"/"+name, caller) {
			return false
		}
	}
	return true
}

// awaitKnownWrites waits until c includes the changes that this process has written or seen before
// the call. Unlike a read, a feed cannot use the member in the meantime. It ignores later changes,
// because a busy writer would otherwise delay it indefinitely. Only a lock holder keeps waiting at
// an offline agent.
//
// An eventual subtree that comes from another member's replica may not receive those changes for as
// long as gossip is partitioned, so that wait fails after initialLoadTimeout.
func (t *Tier) awaitKnownWrites(ctx context.Context, c *Copy) error {
	seen, began := t.marks.of(0), time.Now()
	holder := leasectx.HeldBy(ctx)
	c.mu.RLock()
	replicated, barriers := c.replicated, slices.Clone(c.barriers)
	c.mu.RUnlock()
	need := []position{seen.fresh.other, seen.fresh.undated, t.lastWrite.get()}
	if replicated {
		need = nil
		if seen.zxid != 0 {
			need = append(need, positionAt(seen.zxid, 0))
		}
	}
	for poll := feedPoll(); ; {
		c.mu.RLock()
		lags := slices.ContainsFunc(need, func(p position) bool { return !c.hasReached(p) }) ||
			slices.ContainsFunc(barriers, func(f *barrier) bool { return !f.done })
		c.mu.RUnlock()
		switch {
		case !lags, !holder && t.up.offline(replicated):
			return nil
		case c.ctx.Err() != nil:
			return errDropped
		case !replicated && time.Since(began) > initialLoadTimeout:
			return errCacheLags
		}
		c.requestProgress()
		if err := poll.Wait(ctx); err != nil {
			return err
		}
	}
}

// latestPosition is the highest of a series of positions. It is safe for concurrent use.
type latestPosition struct {
	mu sync.Mutex
	at position // guarded by mu
}

func (l *latestPosition) include(p position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at.include(p)
}

func (l *latestPosition) get() position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.at
}

// observe records a batch from the cache, so that later reads include its changes. It returns the
// batch to deliver.
func (f *clientFeed) observe(b *tiers.Batch) *tiers.Batch {
	c := f.copy
	if !b.Complete {
		f.partial = true
		return b
	}
	unlisted := f.partial || b.RenewAll || len(b.Renewed) > 0 // b.Changes lacks some changes
	changed := unlisted || len(b.Changes) > 0
	f.partial = false
	c.mu.RLock()
	replicated := c.replicated && c.generation == c.m.generation.Load()
	zxid := max(c.zxidNow(), c.undated) // at least that of the last change
	c.mu.RUnlock()
	if !replicated {
		if changed {
			c.blockNested(b, unlisted)
		}
		return b
	}
	// The subtree has not changed between that zxid and the batch's position. Reporting the later
	// one would send the client's next reads to the member, for the reason that zxidNow gives.
	progress := b.Progress
	progress.Zxid = min(progress.Zxid, zxid)
	if changed {
		f.t.marks.raiseAll(cmp.Or(progress.Zxid, zxid))
	}
	return &tiers.Batch{
		Renewed: b.Renewed, RenewAll: b.RenewAll, Changes: b.Changes, Complete: true, At: b.At,
		Sum: b.Sum, Whole: b.Whole, Fresh: b.Fresh, Progress: progress,
	}
}

// blockNested adds a barrier to the subtrees inside c that b changes, or to all of them. They serve
// the reads of their znodes, and have feeds of their own.
func (c *Copy) blockNested(b *tiers.Batch, all bool) {
	c.m.mu.RLock()
	nested := c.m.nested
	c.m.mu.RUnlock()
	if !nested {
		return
	}
	for _, x := range c.m.allCopies() {
		isInside := func(z tiers.Change) bool { return tiers.AtOrBelow(z.Path, x.path) }
		if x != c && tiers.AtOrBelow(x.path, c.path) &&
			(all || slices.ContainsFunc(b.Changes, isInside)) {
			x.addBarrier(&barrier{at: positionAt(0, b.Progress.Seq)})
		}
	}
}
