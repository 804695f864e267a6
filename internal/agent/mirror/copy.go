package mirror

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

// Copy is an in-memory cache of one subtree, kept up to date by a change feed. Its methods are safe
// for concurrent use.
//
// A feed can split an update into many batches, fail between them, and resume at a member that is
// behind the previous one. Readers must nevertheless see only states that the source has had.
// docs/internals/agents.md explains when an agent may answer a session from such a state.
//
// One goroutine collects the feed's batches until an update is complete, verifies its checksum, and
// applies it atomically with its position and its watch events. The contents therefore always equal
// the subtree at one position. If the feed fails, they stay readable while the goroutine opens
// another. An update from a source that lags is deferred, on eventual routes for a limited time.
//
// A Copy is in one of these states:
//
//   - Loading: it serves nothing, but records the barriers that its contents must reach.
//   - Live: it serves reads, watches and the feeds of other agents.
//   - From disk: it serves them only while no quorum is reachable, until its first update.
//   - Foreign: the agent has switched clusters, and it serves nothing until it has reloaded.
//   - Dropped: it was idle or too large. Its waiters are released, and its feeds are closed.
//
// A Copy maintains these invariants:
//
//   - Only the run goroutine changes the contents, and only to a state that matches the source's
//     checksum or was saved to disk.
//   - An update and its events share one critical section, so a read that sets a watch either sees
//     a change or receives its event.
//   - A cached node is immutable, so a reader may keep using its data after an update.
//   - While a barrier is unsatisfied, only an offline agent serves reads; see Tier.fallbackNeed.
//
// For example, the Copy is at zxid 40 when a local client's write to the subtree returns zxid 42.
// That adds a barrier, so reads go to the member. The feed then fails, and the next one comes from
// a member at zxid 38. Its update would revert a znode, so it is deferred, and later batches are
// merged into it. The combined update is applied once that member has caught up, and the barrier is
// released when the Copy reaches 42.
type Copy struct {
	// These fields are immutable.

	m          *Mirror
	path       string
	ctx        context.Context
	stop       context.CancelFunc
	ready      chan struct{} // closed once the cache has been loaded
	tried      chan struct{} // closed once the cache is loaded or its first feed has failed
	diskLoaded chan struct{} // closed once the attempt to load from disk has finished
	// coalesced marks a whole-route cache that was started to replace many small ones, rather than
	// on request.
	coalesced bool

	// These fields need no lock.

	pinned    atomic.Bool                // pinned by Keep: never evicted
	used      atomic.Bool                // accessed since the last idle eviction pass
	readers   atomic.Int64               // number of open downstream feeds
	feedless  atomic.Bool                // the source has refused the last feed with tiers.ErrContract
	reporter  atomic.Pointer[tiers.Feed] // the open feed, if it reports positions
	reportDue atomic.Bool                // a progress report was requested after the last batch
	// futileReports counts the reports that misses have requested since a read last found its zxid.
	futileReports atomic.Int32

	// Only the run goroutine uses these fields.

	mismatches  int    // consecutive checksum mismatches with the source
	quarantines uint32 // the result of Upstream.Quarantines before the last full reload

	// updateMu guards the next three fields. run holds it while it applies an update, so its holder
	// also sees unchanging contents. It must be acquired before all other locks.
	updateMu    sync.Mutex
	resumeToken tiers.Position // resumes the change feed after an interruption
	origin      origin         // the cluster and identity that the cached data came from
	unsaved     bool           // the cache has changed since it was last saved

	// mu guards the remaining fields. It is held exclusively while an update is applied and its
	// events are fired, and is shared by readers. Only run applies updates, so it may read the
	// contents without locking.
	mu sync.RWMutex

	// The contents.

	nodes      map[string]*node        // by path
	lists      map[string]*list        // child lists, by parent path
	owners     map[tiers.SessionID]int // the number of ephemeral znodes, by session
	acls       acltable.Table          // the ACLs of nodes
	sum        uint64                  // checksum of all znodes, as in tiers.Digest
	bytes      int64                   // estimated memory use, without acls
	maxPath    int                     // no cached path has been longer
	version    uint64                  // incremented by each update; 0 until loaded
	provenance provenance
	generation uint32 // Mirror.generation when they were received
	replicated bool   // the zxids belong to the Raft-replicated tree
	whole      bool   // ACLs hide no znode of the subtree from this process

	// The position of the contents.

	zxid     tiers.Zxid     // if replicated, all commits up to this are cached
	nextZxid position       // becomes zxid once a feed without positions has reached it
	progress tiers.Progress // as the source has reported it; see also skipUnchanged
	// undated is an upper bound on the zxids of the changes that no cached Stat dates; see isUndated.
	undated tiers.Zxid
	// fresh is a time such that the cache contains every write acknowledged before it. It is on the
	// clock that keeps running during system sleep.
	fresh   time.Time
	changed time.Time // when the contents last changed
	// lastUpdate is Mirror.updates after the source last changed the contents or their position.
	lastUpdate uint64

	// The state of the readers.

	barriers  []*barrier    // changes that the cache has yet to reflect
	nextState position      // the next change of the contents must reach it; see matchesAbsence
	wanted    []string      // the paths that were requested while a whole-route cache was loading
	staleRead *staleRead    // nil unless a fallback read has yet to prove current or outdated
	feeder    *feed.Feeder  // serves downstream feeds; nil until the first
	history   *feed.History // change history for feeder; nil until the first feed
}

// stableFeed is how long a feed must have lasted for the reconnect backoff to be reset.
const stableFeed = time.Second

func newCopy(m *Mirror, path string) *Copy {
	c := &Copy{
		path: strings.Clone(path), // it may be a prefix of a request's much longer path
		m:    m, ready: make(chan struct{}), tried: make(chan struct{}),
		diskLoaded: make(chan struct{}), nodes: make(map[string]*node),
		lists:  make(map[string]*list),
		owners: make(map[tiers.SessionID]int),
	}
	c.ctx, c.stop = context.WithCancel(m.ctx)
	return c
}

// Wait blocks until the subtree has been loaded, and reports whether it can be read. It returns
// false if the first attempt to load it fails, or if ctx is done or the Copy is dropped first.
func (c *Copy) Wait(ctx context.Context) bool {
	select {
	case <-c.tried:
	case <-c.ready:
	case <-c.ctx.Done():
	case <-ctx.Done():
	}
	return c.isReady()
}

// isReady reports whether the subtree has been loaded.
func (c *Copy) isReady() bool {
	select {
	case <-c.ready:
		return true
	default:
		return false
	}
}

// size returns the estimated memory use of the cached subtree, in bytes.
func (c *Copy) size() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.bytes + c.acls.Bytes()
}

// Fresh returns an upper bound on the staleness of the cached data. known is false until the
// subtree has been loaded.
func (c *Copy) Fresh() (age time.Duration, known bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.m.clock.Now().Sub(c.fresh), c.version > 0
}

var (
	// errChecksum means that the cache's checksum differs from its source's.
	errChecksum = errors.New("the checksum of the agent's cached subtree does not match the member's")
	// errTooLarge means that the subtree does not fit in the cache size limit.
	errTooLarge = errors.New("the subtree exceeds the size limit of the agent's cache")
	// errQuarantine means that the cached data may have come from a diverged replica.
	errQuarantine = errors.New("a member was quarantined, so the cached subtree must be reloaded")
)

// run keeps the cache up to date, reopening its feed after errors, until the Copy is dropped.
func (c *Copy) run() {
	defer c.release()
	c.loadFromDisk()

	trying := sync.OnceFunc(func() { close(c.tried) })
	backoff := retry.Backoff{Jitter: c.m.cfg.Jitter}
	for c.ctx.Err() == nil {
		begun, delivered := time.Now(), false
		err := c.follow(func() {
			delivered = true
			trying()
		})
		c.feedless.Store(errors.Is(err, tiers.ErrContract))
		if c.feedless.Load() || errors.Is(err, tiers.ErrBadArguments) {
			c.mergeBarriers()
		}
		c.activateDiskState()
		trying()

		switch {
		case c.ctx.Err() != nil:
			return
		case errors.Is(err, errTooLarge) && c.coalesced:
			c.m.log.Info("route is too large to cache; caching its subtrees separately",
				"route", c.path)
			c.m.refuse(c)
			return
		case errors.Is(err, errTooLarge):
			c.m.log.Warn("subtree is too large to cache; its reads go to a member",
				"path", c.path)
			c.m.refuse(c)
			return
		case errors.Is(err, errChecksum):
			c.m.log.Warn("cached subtree failed its checksum; reloading it", "path", c.path)
			c.updateMu.Lock()
			c.resumeToken = nil
			c.updateMu.Unlock()
			c.mismatches++
		case errors.Is(err, errMoved):
			c.m.log.Warn("the agent is connected to a different cluster; reloading a cached subtree",
				"path",
				c.path)
		case c.yieldsToRoute(delivered):
			c.m.warnContainsRoute(c.path)
			c.m.evict(c)
			return
		default:
			c.m.log.Debug("the change feed that updates the agent's cache ended; reconnecting", "path", c.path, "err", err)
		}

		if time.Since(begun) > stableFeed {
			backoff.Reset()
		}
		_ = backoff.Wait(c.ctx) // the loop condition handles cancellation
	}
}

// pendingUpdate accumulates feed batches until they form a complete update that can be applied
// atomically.
type pendingUpdate struct {
	sentDigest tiers.Digest // the digest of the cache that was sent to the source
	replaceAll bool         // delete every cached znode that is not in nodes
	// parts holds the hash buckets of znodes that the source resent in full, because their
	// checksums differed from the cache's. A cached znode in such a bucket is deleted unless this
	// update contains it.
	parts     map[uint32]bool
	nodes     map[string]*node // new znode states by path; nil marks a deletion
	requested bool             // a progress report was outstanding
	newFeed   bool             // no update from this feed has been applied yet
	origin    origin           // the source's cluster and identity; set on a feed's first batch
	// suspectSince is when this update was first delayed because it might be older than the cached
	// data (see mustDefer), or zero if it never was.
	suspectSince time.Time
	bytes        int64          // estimated memory use of nodes, without acls
	acls         acltable.Table // the ACLs of nodes that the cache does not have yet
}

// add merges b into the update. cached holds the ACLs of the cached znodes.
func (d *pendingUpdate) add(b *tiers.Batch, cached *acltable.Table) {
	if b.RenewAll {
		d.replaceAll = true
		clear(d.nodes)
	}
	if len(b.Renewed) > 0 {
		if d.parts == nil {
			d.parts = make(map[uint32]bool)
		}
		for _, p := range b.Renewed {
			d.parts[p] = true
		}
		maps.DeleteFunc(d.nodes, func(path string, _ *node) bool {
			return d.parts[d.sentDigest.Part(path)]
		})
	}
	for i := range b.Changes {
		if x := &b.Changes[i]; x.Deleted {
			d.nodes[x.Path] = nil
		} else {
			n := newNode(x, cached, &d.acls)
			d.nodes[x.Path] = n
			d.bytes += n.size()
		}
	}
}

// follow opens a change feed and applies its updates until it fails. It returns the cause.
func (c *Copy) follow(tried func()) error {
	q := tiers.FeedQuery{Path: c.path, Caller: superCaller(), From: c.resumeToken}
	// Positions and checksums cannot tell diverged replicas apart if their znodes have equal Stats,
	// so request the whole subtree after a quarantine. The cache is served in the meantime.
	quarantines := c.m.up.Quarantines()
	if c.provenance == foreign || c.quarantines != quarantines {
		q.From = nil
	} else if c.mismatches < 2 {
		q.Have = c.digest()
	}
	f, err := c.m.up.Feed(q)
	if err != nil {
		return err
	}
	defer f.Close()
	defer c.reporter.Store(nil)
	d := &pendingUpdate{sentDigest: q.Have, replaceAll: len(q.Have) == 0,
		nodes: make(map[string]*node), newFeed: true}
	for {
		b, err := c.nextBatch(f)
		if err != nil {
			return err
		}
		if c.m.up.Quarantines() != quarantines { // even an idle feed delivers batches
			return errQuarantine
		}
		if d.newFeed { // after the first batch, the source's cluster is known
			if d.origin, err = c.checkOrigin(); err != nil {
				return err
			}
		}
		d.add(b, &c.acls)
		if d.bytes+d.acls.Bytes() > c.maxUpdateBytes() {
			return errTooLarge
		}
		if !b.Complete {
			continue
		}
		if b.Progress != (tiers.Progress{}) {
			c.reporter.Store(&f)
		}
		d.requested = c.reportDue.Swap(false)
		switch applied, err := c.applyUpdate(d, b); {
		case err != nil:
			return err
		case applied:
			tried()
			if c.mayHoldServices() {
				c.m.foundServices.Set()
			}
			c.mismatches, c.quarantines = 0, quarantines
			d = &pendingUpdate{sentDigest: q.Have, nodes: make(map[string]*node)}
		}
	}
}

// maxUpdateBytes returns the size limit for a pending update of this subtree.
func (c *Copy) maxUpdateBytes() int64 {
	if c.pinned.Load() {
		return math.MaxInt64
	}
	if c.coalesced && c.version == 0 {
		return c.m.cfg.Room / coalescedShare
	}
	return c.m.cfg.Room
}

// digest computes the cache's digest, which lets the source send only the differences.
func (c *Copy) digest() tiers.Digest {
	if len(c.nodes) == 0 {
		return nil
	}
	d := tiers.NewDigest(len(c.nodes))
	for _, n := range c.nodes {
		d.Add(&n.Change)
	}
	return d
}

// steps returns the znode changes that applying the received update would make to the cache, sorted
// by path.
func (c *Copy) steps(d *pendingUpdate) (steps []step) {
	for path, now := range d.nodes {
		old := c.nodes[path]
		if old == nil && now == nil || old != nil && now != nil && old.equal(now) &&
			c.provenance != foreign {
			continue
		}
		if old != nil && now != nil {
			now.Path = old.Path // the parent's list keeps that string alive
		}
		steps = append(steps, step{old, now})
	}
	if d.replaceAll || len(d.parts) > 0 {
		for path, old := range c.nodes {
			if _, included := d.nodes[path]; !included &&
				(d.replaceAll || d.parts[d.sentDigest.Part(path)]) {
				steps = append(steps, step{old, nil})
			}
		}
	}
	slices.SortFunc(steps, func(a, b step) int { return a.compare(&b) })
	return steps
}

// applyUpdate applies a complete update and fires its events. If the update may be older than the
// cached data, it returns false without applying it, and the caller must keep reading the feed. It
// returns errChecksum if the result would not match the source's checksum.
func (c *Copy) applyUpdate(d *pendingUpdate, b *tiers.Batch) (bool, error) {
	steps, sum := c.steps(d), c.sum
	last := tiers.Zxid(0)
	for i := range steps {
		if old := steps[i].old; old != nil {
			sum -= old.sum
		}
		if now := steps[i].now; now != nil {
			sum += now.sum
			last = max(last, newest(&now.Stat))
		}
	}
	if sum != b.Sum {
		return false, errChecksum
	}

	// Only a new feed can come from a source that is behind the cache.
	older := d.newFeed && c.version > 0 && c.isAhead(c.path, steps, b.Fresh)
	if older && c.mustDefer(d) {
		return false, nil
	}
	if !b.Whole {
		c.endFeeds()
	}

	// A nested subtree takes over from the enclosing one, so it must not be behind that either.
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	c.m.firing.Lock()
	own, before := c.ownSteps(steps)
	if before != nil {
		if own = c.since(before, steps); before.isAhead(c.path, own, b.Fresh) && c.mustDefer(d) {
			c.m.firing.Unlock()
			return false, nil
		}
	}

	c.unsaved = c.unsaved || len(steps) > 0 || c.resumeToken == nil ||
		d.newFeed && d.origin != c.origin || b.Whole != c.whole
	c.resumeToken = b.At
	if d.newFeed {
		c.origin = d.origin
	}
	if d.newFeed || c.unsaved {
		c.m.saver.notify()
	}

	c.mu.Lock()
	clusterChanged := c.provenance == foreign
	if older {
		c.fresh = time.Time{} // the cache is going back in time, so use the source's freshness
	}
	verified, complete := c.zxid, c.whole && b.Whole
	if !c.replicated || c.version == 0 || clusterChanged {
		verified = 0
	}
	advanced := b.Progress != c.progress
	if advanced && (d.requested || d.newFeed) {
		c.m.lagging.Set() // the batch may predate the position that is needed
	}

	reached, version := c.progress, c.version
	c.commitState(steps, last, b)
	if advanced || c.version != version {
		c.lastUpdate = c.m.updates.Add(1)
	}
	if !d.newFeed && len(steps) == 0 && precedes(b.Progress, reached) {
		c.progress = reached // skipUnchanged has overtaken this batch
	}
	if c.history != nil && (len(steps) > 0 || d.requested || d.newFeed) {
		c.history.Commit(c.version)
	}
	c.whole = b.Whole

	// The events precede the release of the barriers, whose callbacks deliver results.
	if c.m.hub.Any() {
		for _, e := range c.events(own, clusterChanged) {
			shown := c.lastChange(e.Path)
			c.m.hub.FireAfter(e.Event, func(w tiers.Watcher) { c.m.marks.observe(sessionOf(w), shown) })
		}
	}
	c.reportCorrections(own, verified, complete)
	c.resolveStaleRead(len(steps) > 0)
	callbacks := c.releaseBarriers(false)
	c.mu.Unlock()
	c.m.firing.Unlock()

	for _, f := range callbacks {
		f()
	}
	return true, nil
}

// isAhead reports whether applying the given changes might move the cached subtree at path back in
// time. The state after those changes is known to contain the writes acknowledged before fresh. The
// caller must be the run goroutine or hold Mirror.firing.
func (c *Copy) isAhead(path string, steps []step, fresh time.Time) bool {
	return c.provenance != foreign && !fresh.After(c.changed) && !advances(steps) &&
		// If path exists neither before nor after the update, the update might still be the older
		// state.
		(len(steps) > 0 || c.nodes[path] == nil)
}

// mustDefer reports whether to hold back an update that may be older than the cached data, until
// the source has caught up. Updates of the Raft-replicated tree are always held back. Those of the
// eventual tier wait at most readBarrierTimeout, because a partitioned member may never receive the
// newer writes, and not at all while a read from that member waits for its events.
func (c *Copy) mustDefer(d *pendingUpdate) bool {
	if d.suspectSince.IsZero() {
		d.suspectSince = time.Now()
	}
	return c.replicated || time.Since(d.suspectSince) < readBarrierTimeout && !c.delaysRead()
}

// commitState applies the given znode changes to the cache, and updates its checksum, zxid and
// staleness. The caller must hold c.mu.
func (c *Copy) commitState(steps []step, last tiers.Zxid, b *tiers.Batch) {
	first := c.version == 0
	if first {
		close(c.ready)
		c.wanted = nil
	}
	if first || len(steps) > 0 {
		c.version++
		c.changed = time.Now()
	}
	undated := first || c.provenance != live
	for i := range steps {
		undated = undated || c.isUndated(&steps[i])
		c.set(&steps[i])
	}
	if undated {
		c.undated = b.Progress.Zxid
	}
	c.sum, c.provenance, c.progress = b.Sum, live, b.Progress
	if len(steps) > 0 && !c.nextState.received.IsZero() {
		c.barriers = append(c.barriers, &barrier{at: c.nextState})
		c.nextState = position{}
	}
	if first && len(steps) > 0 { // the data loaded from disk may have been newer than this source
		c.zxid, c.fresh = 0, time.Time{}
		for _, n := range c.nodes {
			last = max(last, newest(&n.Stat))
		}
	}
	if fresh := b.Fresh.Add(c.m.clock.Slept()); fresh.After(c.fresh) {
		c.fresh = fresh
	}
	if c.replicated {
		c.advanceZxid(last)
	}
}

// countOwner adds 1 or -1 to the number of cached ephemeral znodes of the session that owns n. The
// caller must hold c.mu.
func (c *Copy) countOwner(n *node, by int) {
	if id := n.Stat.EphemeralOwner; id != 0 {
		c.owners[id] += by
		if c.owners[id] == 0 {
			delete(c.owners, id)
		}
	}
}

// set applies the change of one znode. The caller must hold c.mu.
func (c *Copy) set(s *step) {
	path := s.path()
	c.record(s)
	c.maxPath = max(c.maxPath, len(path))

	// Add the new reference first, so that an unchanged ACL stays in the table.
	if s.now != nil && s.now.acl != nil {
		c.acls.Adopt(s.now.acl)
	}
	if s.old != nil && s.old.acl != nil {
		c.acls.Release(s.old.ACL)
	}

	if s.old != nil {
		c.bytes -= s.old.size()
		c.countOwner(s.old, -1)
		delete(c.nodes, path)
	}
	if s.now != nil {
		c.bytes += s.now.size()
		c.countOwner(s.now, 1)
		c.nodes[path] = s.now
	}

	if path == c.path || (s.old == nil) == (s.now == nil) {
		return
	}
	parent, name := tiers.SplitPath(path)
	l := c.lists[parent]
	if l == nil {
		l = new(list)
		// The key must not keep the path of this child alive, which may be much longer.
		if up := c.nodes[parent]; up != nil {
			c.lists[up.Path] = l
		} else {
			c.lists[strings.Clone(parent)] = l
		}
	}
	l.recordChild(name, s.now != nil)
	if l.count == 0 {
		delete(c.lists, parent)
	}
}
