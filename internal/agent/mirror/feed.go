package mirror

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

// Feed implements [tiers.Feeder]. It streams the changes to q.Path from the cache, and starts
// caching that path if necessary. It refuses a subtree in which ACLs hide znodes from this process,
// because the reader may be entitled to them. Feed returns ErrUnavailable if the cache is full.
func (m *Mirror) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if !tiers.ValidPath(q.Path) || !q.Have.Valid() {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: tiers.ErrBadArguments}
	}
	// Cached ACLs may have redacted digest IDs, which contain only a user name. Drop such
	// identities from the caller, so that they cannot match those ACLs without a password.
	q.Caller = slices.DeleteFunc(slices.Clone(q.Caller), isRedacted)
	for m.use(q.Path) != nil {
		m.mu.RLock()
		c, ok := m.copies.Nearest(q.Path)
		if ok {
			c.readers.Add(1)
		}
		m.mu.RUnlock()
		if ok {
			return &reader{c: c, q: q, over: make(chan struct{})}, nil
		}
	}
	return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: fmt.Errorf(
		"%w: the agent's cache is full", tiers.ErrUnavailable)}
}

// isRedacted reports whether who is the placeholder that [tiers.WantACL] returns for a digest
// identity whose secret is hidden.
func isRedacted(who tiers.Identity) bool {
	return who.Scheme == "digest" && strings.HasSuffix(who.ID, ":x")
}

// reader is a change feed that this cache serves to another agent or a local client. It starts once
// the subtree has been loaded.
type reader struct {
	c    *Copy
	q    tiers.FeedQuery
	over chan struct{} // closed by Close, under mu

	mu   sync.Mutex
	feed tiers.Feed // nil until the subtree has been loaded; guarded by mu
}

// Close ends the feed.
func (r *reader) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isOver() {
		return
	}
	close(r.over)
	r.c.readers.Add(-1)
	if r.feed != nil {
		r.feed.Close()
	}
}

var _ feed.ProgressRequester = (*reader)(nil)

// RequestProgress implements [feed.ProgressRequester].
func (r *reader) RequestProgress() {
	r.mu.Lock()
	defer r.mu.Unlock()
	feed.RequestProgress(r.feed)
}

func (r *reader) isOver() bool {
	select {
	case <-r.over:
		return true
	default:
		return false
	}
}

// Next waits for the next batch.
func (r *reader) Next(ctx context.Context) (*tiers.Batch, error) {
	select {
	case <-r.c.ready:
	case <-r.c.ctx.Done():
	case <-r.over:
	case <-ctx.Done():
		return nil, ctxerr.Of(ctx)
	}
	f, err := r.begin()
	if err != nil {
		return nil, err
	}
	b, err := f.Next(ctx)
	if errors.Is(err, tiers.ErrClosed) && !r.isOver() {
		err = r.failure(errDropped)
	}
	return b, err
}

var errDropped = fmt.Errorf("%w: the subtree was evicted from the agent's cache", tiers.ErrUnavailable)

var errRerouted = fmt.Errorf("%w: the agent is reloading the subtree after a route change",
	tiers.ErrUnavailable)

func (r *reader) failure(err error) error {
	return &tiers.OpError{Op: "feed", Path: r.q.Path, Err: err}
}

func (r *reader) begin() (tiers.Feed, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isOver() {
		return nil, r.failure(tiers.ErrClosed)
	}
	if r.feed == nil {
		r.c.mu.RLock()
		outdated := r.c.predatesMove(r.q.Path)
		r.c.mu.RUnlock()
		if outdated {
			return nil, r.failure(errRerouted)
		}
		feeder := r.c.serve()
		if feeder == nil {
			return nil, r.failure(errDropped)
		}
		f, err := feeder.Feed(r.q)
		if err != nil {
			return nil, err
		}
		if !r.c.isWhole() { // may have changed since the call to serve
			f.Close()
			return nil, r.failure(errHidden)
		}
		r.feed = f
	}
	return r.feed, nil
}

var errHidden = fmt.Errorf("%w: the cached subtree is incomplete because ACLs hide znodes from this agent",
	tiers.ErrUnavailable)

// isWhole reports whether the Copy can serve its entire subtree, with no znodes hidden from this
// process by ACLs. Data loaded from disk qualifies only while the source is unreachable.
func (c *Copy) isWhole() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.whole && c.canServe()
}

// endFeeds closes the change feeds that are served from this subtree, and rejects new ones until
// isWhole is true again. It must be called before applying an update that their readers must
// not receive.
func (c *Copy) endFeeds() {
	c.mu.Lock()
	was, feeder := c.whole, c.feeder
	c.whole = false
	c.mu.Unlock()
	if was && feeder != nil {
		feeder.End(errHidden)
	}
}

// serve returns the server for change feeds of this cached subtree, creating it on first use. It
// returns nil if the subtree has been dropped.
func (c *Copy) serve() *feed.Feeder {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.feeder == nil && c.ctx.Err() == nil {
		c.history = new(feed.History)
		c.history.Reset(c.version)
		order := rand.Uint64() // a random ID, so that resume tokens from another Copy are rejected
		c.feeder = feed.New(feed.Options{
			Tree: c, Fresh: c.freshNow, Order: func() uint64 { return order },
			Corrects: true, Refresh: c.requestProgress,
		})
	}
	return c.feeder
}

// freshNow returns the time up to which the cache has every acknowledged write, on the monotonic
// clock.
func (c *Copy) freshNow() (at time.Time, known bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.fresh.Add(-c.m.clock.Slept()), true
}

// record adds a change to the history from which this cache serves change feeds to other agents.
// The caller must hold c.mu.
func (c *Copy) record(s *step) {
	switch {
	case c.history == nil:
	case s.old == nil:
		c.history.Created(c.version, s.now.Path)
	default:
		c.history.Changed(c.version, s.old.Path, s.old.acl)
	}
}

// View implements [feed.Tree].
func (c *Copy) View(f func(feed.Moment)) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	f(lockedCopy{c})
}

// lockedCopy gives the change feed server a consistent view of a cached subtree. It implements
// feed.Moment, and is valid only while Copy.mu is held.
type lockedCopy struct{ c *Copy }

func (m lockedCopy) History() *feed.History { return m.c.history }

// Progress keeps the cache's zxid if a source that lags has reported an earlier one for the same
// contents.
func (m lockedCopy) Progress() tiers.Progress {
	p := m.c.progress
	if m.c.replicated && p.Zxid != 0 {
		p.Zxid = max(p.Zxid, m.c.zxid)
	}
	return p
}

func (m lockedCopy) Read(to *tiers.Change) bool {
	n := m.c.nodes[to.Path]
	if n != nil {
		*to = n.Change
	}
	return n != nil
}

func (m lockedCopy) Children(path string) iter.Seq[string] {
	l := m.c.lists[path]
	if l == nil {
		return slices.Values([]string(nil))
	}
	return slices.Values(l.sorted())
}
