package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

const (
	defaultRoom = 64 << 20
	// idleTime is how long an unused subtree stays cached.
	idleTime = 5 * time.Minute
	// initialLoadTimeout is how long a new watch or an offline read waits for its subtree to be
	// loaded.
	initialLoadTimeout = 2 * time.Second
)

// Tier is a caching [tiers.Tier]. It serves reads and watches on readonly and eventual routes from
// the cache, and forwards all other requests upstream. Its methods are safe for concurrent use.
//
// The cache is updated by feeds, which can lag behind the member's responses and events. A client
// must still read its own writes, and never observe an older state than it has seen. Responses,
// events and feed batches therefore carry a position, which the Tier records before it delivers
// them:
//
//   - A client's mark is the latest position that it has seen. No subtree serves that client until
//     it has reached the mark. All callers are one client, except that each session whose reads
//     have a context from [requestctx.ForClient] is a client of its own.
//   - A subtree's barrier is the position of a result that showed one of its znodes. The subtree
//     serves no session until it has reached the barrier.
//
// For example, a session reads a strong znode that was written at zxid 9, while /config is cached
// at 7. Its reads of /config go to the member until the feed reports 9. The Tier requests that
// report, because an unchanged subtree would otherwise receive it only with a periodic batch.
//
// Online, a read that the cache may not serve waits for the member. During a failover, the cache
// also serves reads that needed the member only for a watch. Offline, it disregards marks and
// barriers, which it cannot reach anymore, unless the reader holds a lock; see Tier.fallbackNeed.
// docs/internals/agents.md has the invariants.
type Tier struct {
	up     upstream
	mirror *Mirror
	room   int64
	copies bool // caching is enabled
	marks  *marks
	disk   *disk.Disk // may be nil
	chunks chunkCache
	herds  herds

	memberFeeds atomic.Int32   // the number of clientFeeds that the member serves
	lastWrite   latestPosition // of the writes outside the replicated tree, which raise no mark

	unpinned notify.Signal // signaled when a subtree of Options.Keep is evicted

	// moving is held exclusively while a watch moves from the cache to the member, and is shared by
	// Unwatch.
	moving sync.RWMutex

	mu           sync.Mutex
	recentMisses map[string]time.Time // time of the last cache miss, by subtree; guarded by mu
}

var (
	_ tiers.Tier   = (*Tier)(nil)
	_ tiers.Feeder = (*Tier)(nil)
)

// Over returns a Tier that puts a local cache in front of up. The caller must call [Tier.Close].
func Over(up Upstream, o Options) *Tier {
	m, room := New(up, o), cmp.Or(o.Room, defaultRoom)
	t := &Tier{
		up: m.up, mirror: m, marks: &m.marks, disk: o.Disk,
		room: room, copies: room > 0 || len(o.Keep) > 0,
		recentMisses: make(map[string]time.Time), unpinned: notify.NewSignal(),
	}
	t.herds.active = make(map[herdKey]*herd)
	t.herds.parked = make(map[tiers.SessionID]*parkedRead)
	m.evicted = t.handleEviction
	up.OnClusterChange(m.reset)
	up.ObserveEvents(t.observeEvent)
	up.AvoidStale(m.newestEventual)

	chunkRoom := min(room, localChunkBytes)
	if o.Serves {
		chunkRoom = room
	}
	t.chunks.init(up, chunkRoom, m)

	// Each subtree starts a goroutine that reads the fields above without a lock.
	if t.copies {
		t.startPinning(o.Keep)
		m.work.Go(t.trackProgress)
	}
	return t
}

// Close drops the cache. If a disk is configured, Close first saves the cache to it.
func (t *Tier) Close() error {
	t.chunks.close()
	t.mirror.Close()
	return t.disk.Close()
}

// Mirror returns the underlying cache, which can serve change feeds to other agents.
func (t *Tier) Mirror() *Mirror { return t.mirror }

// Contract returns the upstream's guarantees for path. If path may be cached, it also sets
// MergedEvents, because the cache can coalesce rapid changes into one watch event.
func (t *Tier) Contract(path string) tiers.Contract {
	c := t.up.Contract(path)
	c.MergedEvents = c.MergedEvents || t.copies && !c.Linearizable
	return c
}

// Touch forwards a session heartbeat upstream.
func (t *Tier) Touch(id tiers.SessionID) { t.up.Touch(id) }

// Read serves q from the cache if the cached data is recent enough, and from the member otherwise.
func (t *Tier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.IsPiece() {
		return t.chunks.read(ctx, q.Path)
	}
	t.chunks.invalidateOnFreshRead(&q)
	c := t.up.Contract(q.Path)
	if !bypassesCache(&q, &c) {
		if q.Want == tiers.WantSubtree && q.Fresh && q.Local {
			return t.readFreshSubtree(ctx, q, c)
		}
		return t.readThrough(ctx, q, c)
	}
	v, err := t.up.Read(ctx, q)
	return v, t.finishBypass(&q, &c, &v, err)
}

// bypassesCache reports whether q can neither be served by the cache nor involve its watches.
func bypassesCache(q *tiers.Query, c *tiers.Contract) bool {
	return c.Linearizable && q.Watch == nil
}

// finishBypass records the result of a read that has bypassed the cache, and returns its error.
func (t *Tier) finishBypass(q *tiers.Query, c *tiers.Contract, v *tiers.View, err error) error {
	t.recordRead(q, c, v, err)
	if err == nil && v.Staleness == 0 {
		return nil
	}
	return t.finishRead(q, c, v, err, time.Now(), false)
}

// readThrough implements Read for a query that involves the cache.
func (t *Tier) readThrough(
	ctx context.Context, q tiers.Query, c tiers.Contract,
) (tiers.View, error) {
	t.marks.beginRead(ctx, q.Session)
	seen := t.marks.of(q.Session)
	v, ok, err := t.read(ctx, &q, &c, &seen)
	if !ok && !c.Linearizable && (q.Watch != nil && !t.armsAtMember(&q) || t.up.FeedsOnly()) {
		// Load the subtree so that the watch is set in the cache. A watcher with watches both in
		// the cache and on the member would be notified of a change twice.
		if t.prepare(ctx, q.Path) {
			v, ok, err = t.read(ctx, &q, &c, &seen)
		}
	}
	if ok {
		return v, err
	}
	keep := t.keepsWatch(&q)
	holder := t.isHolder(ctx, &q)
	v, err = t.readUpstream(ctx, q, holder)
	heard := time.Now()
	if t.mayReadOffline(&q, failureOf(&v, err)) {
		t.loadOffline(ctx, &q)
		if v, ok, err := t.readOffline(&q, holder); ok {
			return v, err
		}
	}
	shown := make(chan error, 1)
	t.observeRead(&q, &c, &v, err, func(err error) { shown <- err })
	if len(shown) > 0 { // prefer the available result, whose error is more specific than ctx's
		return v, t.finishRead(&q, &c, &v, <-shown, heard, keep)
	}
	select {
	case err = <-shown:
	case <-ctx.Done():
		err = &tiers.OpError{Op: "read", Path: q.Path, Err: ctxerr.Of(ctx)}
	}
	return v, t.finishRead(&q, &c, &v, err, heard, keep)
}

// finishRead adds the time since a read result arrived from the member to the result's staleness.
// It returns a StaleError if the result is now older than its route allows, and otherwise err. If
// the read fails, its watch is removed unless keepWatch is set.
func (t *Tier) finishRead(
	q *tiers.Query, c *tiers.Contract, v *tiers.View, err error, heard time.Time, keepWatch bool,
) error {
	answered := err == nil || errors.Is(err, tiers.ErrNoNode)
	if !answered {
		if v.Armed && !keepWatch {
			t.up.Unwatch(q.Watch.Watcher, q.Path, q.Watch.Scope)
		}
		*v = tiers.View{}
		return err
	}
	if v.Staleness == 0 && (c.Linearizable || q.Fresh) {
		return err
	}
	v.Staleness += time.Since(heard)
	if c.MaxStaleness == 0 || v.Staleness <= c.MaxStaleness {
		return err
	}
	if w := q.Watch; w != nil && v.Armed && !keepWatch {
		t.up.Unwatch(w.Watcher, q.Path, w.Scope)
	}
	err = &tiers.StaleError{
		Path: q.Path, Staleness: v.Staleness, Bound: c.MaxStaleness, Known: true,
	}
	*v = tiers.View{}
	return err
}

// observeRead records the result of a read from the member, and calls done with the read's error
// once the cache has delivered the events for the changes that the result shows. If those events do
// not arrive in time, the read fails.
func (t *Tier) observeRead(
	q *tiers.Query, c *tiers.Contract, v *tiers.View, err error, done func(error),
) {
	if w := q.Watch; w != nil && v.Armed {
		if !watch.OneShot(w.Scope) {
			t.observeArmed(w.Watcher, q.Path, w.Scope)
		}
		// The member now has this watch, but so does the cache, which has yet to deliver the events
		// for the changes that this read shows. Remove the cache's watch only after it has
		// delivered them.
		if path, next := q.Path, done; t.mirror.hub.Has(path, w.Scope, w.Watcher) {
			done = func(err error) {
				if err == nil || errors.Is(err, tiers.ErrNoNode) {
					t.mirror.hub.Remove(path, w.Scope, w.Watcher)
				}
				next(err)
			}
		}
	}
	missing := errors.Is(err, tiers.ErrNoNode)
	t.recordRead(q, c, v, err)
	if err != nil && !missing {
		done(err)
		return
	}
	x := t.mirror.Find(q.Path)
	if x == nil || c.Linearizable || !missing && q.Want >= tiers.WantNothing {
		done(err)
		return
	}
	f := &barrier{at: positionAt(v.Zxid, v.Seq), unchanged: true}
	if !missing {
		f.satisfied = hasVersion(readPath(q.Path), v.Stat)
	} else if x.matchesAbsence(readPath(q.Path), f.at) {
		done(err)
		return
	}
	// Return the result without waiting for the cache if the cache has no watch events to deliver
	// first: either it has no watches, or the session's watches are set on the member, which has
	// already sent their events.
	if !t.mirror.hub.Any() || q.Watch != nil && sessionOf(q.Watch.Watcher) != 0 {
		x.addBarrier(f)
		done(err)
		return
	}
	f.notify = func() { done(err) }
	f.onTimeout = func() {
		done(&tiers.OpError{Op: "read", Path: q.Path, Err: fmt.Errorf(
			"%w: timed out waiting for the znode's pending watch events to be delivered",
			tiers.ErrUnavailable)})
	}
	x.addBarrier(f)
}

// Follow serves q from the cache if the session has no earlier request in flight, and from the
// member otherwise.
func (t *Tier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	c := t.up.Contract(q.Path)
	after = t.herds.resolve(after)
	if bypassesCache(&q, &c) {
		return t.followBypass(ctx, q, c, after)
	}
	t.marks.beginRead(ctx, q.Session)
	first := t.isNext(q.Session, &c, after) // before the mark, which must include earlier results
	if seen := t.marks.of(q.Session); first && len(seen.open) == 0 {
		if v, ok, err := t.read(ctx, &q, &c, &seen); ok {
			return tiers.Completed(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
		}
		if !c.Linearizable && cacheable(&q) {
			return t.followInHerd(ctx, q)
		}
	} else if !c.Linearizable {
		t.prefetch(&q)
	}
	return t.followMember(ctx, q, after)
}

// isNext reports whether a read that follows after has no earlier read to wait for. A request can
// fail ahead of its turn, so its completion implies nothing about the session's other reads.
func (t *Tier) isNext(id tiers.SessionID, c *tiers.Contract, after *tiers.Pending) bool {
	if after == nil || !after.Answered() {
		return after == nil
	}
	t.herds.flush(id)
	seen := t.marks.of(id)
	if c.ReplicatedZxids {
		return !seen.replicatedReads.busy()
	}
	return !seen.otherReads.busy()
}

// followBypass sends a Follow that bypasses the cache. The result must be recorded before the
// caller can see it, so the upstream's Pending cannot be returned.
func (t *Tier) followBypass(
	ctx context.Context, q tiers.Query, c tiers.Contract, after *tiers.Pending,
) *tiers.Pending {
	turn := t.marks.queueRead(q.Session, c.ReplicatedZxids, after != nil)
	in := t.up.Follow(ctx, q, after)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		q, c := q, c // copies, so that the closure captures them by value
		err = t.finishBypass(&q, &c, &r.View, err)
		turn.finish(err)
		p.Complete(r, err)
	})
	return p
}

// followMember sends a Follow to the member, and falls back to the cache if that is unavailable.
func (t *Tier) followMember(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	c := t.up.Contract(q.Path)
	keep := t.keepsWatch(&q)
	place := t.placeRead(&q, &c, after != nil)
	holder := t.isHolder(ctx, &q)
	seen := t.marks.of(q.Session).zxid
	in := t.followUpstream(ctx, q, after, place.writes, holder)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		heard := time.Now()
		err = t.checkDeletion(&q, &c, seen, &r.View, err)
		complete := func() {
			t.observeRead(&q, &c, &r.View, err, func(err error) {
				err = t.finishRead(&q, &c, &r.View, err, heard, keep)
				place.turn.finish(err)
				p.Complete(r, err)
			})
		}
		if !t.mayReadOffline(&q, failureOf(&r.View, err)) || !t.keepsOrder(&q, place) {
			complete()
			return
		}
		t.mirror.work.Go(func() {
			t.loadOffline(t.mirror.ctx, &q)
			if t.awaitPlace(&q, place) {
				if v, ok, err := t.readOffline(&q, holder); ok && t.keepsOrder(&q, place) {
					place.turn.finish(err)
					p.Complete(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
					return
				}
			}
			complete()
		})
	})
	return p
}

// Submit forwards txn to the member. If the cache has watches, the result is delayed until they
// have received the transaction's events.
func (t *Tier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	t.herds.flush(txn.Session)
	number := t.marks.beginWrite(txn.Session)
	in := t.up.Submit(ctx, txn)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		replicated := len(txn.Ops) > 0 && t.up.isReplicated(txn.Ops[0].Path)
		if replicated {
			t.marks.observe(txn.Session, r.Zxid)
		} else if showsState(err) {
			t.lastWrite.include(positionAt(0, max(r.Seq, r.Decided)))
		}
		// The write counts as in flight until its result restricts the session's cached reads.
		copies := t.copiesOf(txn.Ops)
		if len(copies) == 0 || !showsState(err) {
			t.marks.endWrite(txn.Session, number)
			p.Complete(r, err)
			return
		}
		result := r // only a write to a cached subtree moves it to the heap
		t.afterEvents(copies, writeBarrier(txn.Ops, &result, err), func() {
			t.marks.endWrite(txn.Session, number)
			p.Complete(result, err)
		})
	})
	return p
}

// copiesOf returns the cached subtrees that serve the znodes that ops may change. If an operation
// creates or deletes the root of a nested subtree, the enclosing one serves that root's parent.
func (t *Tier) copiesOf(ops []tiers.Op) (all []*Copy) {
	for i := range ops {
		for c := t.mirror.Find(ops[i].Path); c != nil; c = t.mirror.Find(tiers.ParentPath(c.path)) {
			if !slices.Contains(all, c) {
				all = append(all, c)
			}
			if !mayChangeParent(&ops[i], c.path) {
				break
			}
		}
	}
	return all
}

// mayChangeParent reports whether op, whose path is at or below root, may change the children of
// root's parent.
func mayChangeParent(op *tiers.Op, root string) bool {
	addsOrRemoves := op.Kind == tiers.OpCreate || op.Kind == tiers.OpDelete
	return root != "/" && (addsOrRemoves && op.Path == root || op.AutoCreate.Levels > 0)
}

// afterEvents blocks reads from the given cached subtrees until they reflect a change. If the cache
// has watches, f is called once the change's events have been delivered; otherwise it is called
// immediately.
func (t *Tier) afterEvents(all []*Copy, change barrier, f func()) {
	if t.mirror.hub.Any() {
		addBarriers(all, change, f)
		return
	}
	for _, c := range all {
		own := change
		c.addBarrier(&own)
	}
	f()
}
