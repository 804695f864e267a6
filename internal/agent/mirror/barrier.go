package mirror

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// writeBarrierTimeout is how long the result of a write waits for its watch events to be
	// delivered from the cache.
	writeBarrierTimeout = time.Second
	// readBarrierTimeout is how long a read result from the member is held back until the cache has
	// delivered the watch events for the changes that it shows. It is long enough for the cache's
	// change feed to fail over to another member.
	readBarrierTimeout = 10 * time.Second
)

// barrier represents a change that this process has learned of directly from a member, for example
// through the result of a write. The cached subtree serves no reads until it reflects that change.
type barrier struct {
	at position
	// satisfied, if set, reports whether the cache reflects the change even though it has not
	// reached the position. It needs Copy.mu.
	satisfied    func(c *Copy) bool
	notify       func()      // called once, when satisfied or timed out; may be nil
	onTimeout    func()      // if set, replaces notify on a timeout, after readBarrierTimeout
	timer        *time.Timer // enforces the timeout; nil if notify is nil
	afterEarlier bool        // all earlier barriers must be satisfied first
	unchanged    bool        // the request changed nothing, so it causes no batch

	// The following fields are guarded by Copy.mu.
	previous *barrier // the preceding barrier, if that must be satisfied first
	done     bool
}

// addBarrier blocks reads from the cached subtree until it reflects the change that f describes. If
// it already does, or the subtree is not loaded or has been dropped, f.notify is called
// immediately.
func (c *Copy) addBarrier(f *barrier) {
	c.mu.Lock()
	callback := f.notify
	if n := len(c.barriers); f.afterEarlier && n > 0 {
		f.previous = c.barriers[n-1]
	}
	switch {
	case c.ctx.Err() != nil, c.version > 0 && c.satisfies(f):
	case c.version == 0: // the cache is not loaded, so it has no watches to wait for
		f.notify = nil
		c.barriers = append(c.barriers, f)
	default:
		callback = nil
		if f.notify != nil {
			f.timer = time.AfterFunc(offlinePoll, func() { c.expireBarrier(f) })
		}
		c.barriers = append(c.barriers, f)
		c.m.lagging.Set()
	}
	urgent := f.timer != nil && f.unchanged
	c.mu.Unlock()
	if urgent {
		c.requestProgress()
	}
	if callback != nil {
		callback()
	}
}

// mergeBarriers replaces the barriers of a subtree that has not been loaded with one that covers
// them all. Each forwarded request adds a barrier, and only an update removes any, so they would
// accumulate while the source refuses the feed. No caller waits for such barriers.
func (c *Copy) mergeBarriers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.version == 0 && len(c.barriers) > 1 {
		c.barriers = []*barrier{{at: positionAt(0, 0)}}
	}
}

// catchUp waits until the cache reflects every change that this process has already learned of from
// a member, or until writeBarrierTimeout. Otherwise a new watch would report changes that its
// caller has already seen. It returns false if ctx is done first.
func (c *Copy) catchUp(ctx context.Context) bool {
	c.mu.RLock()
	waits := len(c.barriers) > 0
	c.mu.RUnlock()
	if !waits {
		return true
	}
	done := make(chan struct{})
	c.addBarrier(&barrier{
		at: positionAt(0, 0), satisfied: func(*Copy) bool { return true }, afterEarlier: true,
		notify: func() { close(done) },
	})
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// satisfies reports whether the cache has caught up with the change that the barrier waits for. The
// caller must hold c.mu.
func (c *Copy) satisfies(f *barrier) bool {
	if f.previous != nil && f.previous.done {
		f.previous = nil
	}
	return c.hasReached(f.at) || f.previous == nil && f.satisfied != nil && f.satisfied(c)
}

// delaysRead reports whether the result of a read is waiting for the cache's events.
func (c *Copy) delaysRead() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.ContainsFunc(c.barriers, func(f *barrier) bool {
		return f.notify != nil && f.onTimeout != nil
	})
}

// expireBarrier stops a caller from waiting for the cache if the barrier has timed out or the agent
// is offline, and otherwise checks again later. The barrier itself remains.
func (c *Copy) expireBarrier(f *barrier) {
	c.mu.Lock()
	callback, waited := f.notify, time.Since(f.at.received)
	switch {
	case callback == nil, c.m.up.offline(c.replicated):
	case f.onTimeout == nil && waited >= writeBarrierTimeout:
	case waited >= readBarrierTimeout:
		callback = f.onTimeout
	default:
		f.timer.Reset(offlinePoll)
		c.mu.Unlock()
		return
	}
	f.notify = nil
	c.mu.Unlock()
	if callback != nil {
		callback()
	}
}

// releaseBarriers removes the barriers whose changes the cache now reflects, or every barrier if
// all is set, and returns their callbacks. The caller must hold c.mu and run the callbacks after
// unlocking it.
func (c *Copy) releaseBarriers(all bool) (callbacks []func()) {
	c.barriers = slices.DeleteFunc(c.barriers, func(f *barrier) bool {
		if !all && !c.satisfies(f) {
			return false
		}
		f.done = true
		if f.notify != nil {
			f.timer.Stop()
			callbacks = append(callbacks, f.notify)
			f.notify = nil
		}
		return true
	})
	return callbacks
}

// release cleans up after a subtree has been dropped from the cache. It wakes the callers that wait
// for it and closes the change feeds that it serves.
func (c *Copy) release() {
	c.mu.Lock()
	callbacks, feeder := c.releaseBarriers(true), c.feeder
	c.feeder = nil
	c.resolveStaleRead(c.m.ctx.Err() == nil)
	c.mu.Unlock()
	if feeder != nil {
		feeder.Close()
	}
	for _, f := range callbacks {
		f()
	}
}

// showsState reports whether a write that returned err was evaluated against the tree.
func showsState(err error) bool {
	return err == nil || errors.Is(err, tiers.ErrNodeExists) || errors.Is(err, tiers.ErrNoNode) ||
		errors.Is(err, tiers.ErrBadVersion) || errors.Is(err, tiers.ErrNotEmpty)
}

// writeBarrier returns the barrier for the result of a write.
func writeBarrier(ops []tiers.Op, r *tiers.Receipt, err error) barrier {
	if r.Decided != 0 { // the result also depends on other members' znodes
		return barrier{at: positionAt(r.Zxid, r.Decided), unchanged: true}
	}
	f := barrier{at: positionAt(r.Zxid, r.Seq), unchanged: err != nil}
	if err == nil && len(ops) == 1 && len(r.Results) == 1 {
		f.satisfied = hasVersion(cmp.Or(r.Results[0].Path, ops[0].Path), r.Results[0].Stat)
	}
	return f
}

// hasVersion returns a function that reports whether the cache has exactly the given version of a
// znode. A result that shows only that version is then not ahead of the cache, whatever its
// position. Without this rule, each forwarded read of a busy tree would cause the next cache miss.
func hasVersion(path string, s tiers.Stat) func(*Copy) bool {
	return func(c *Copy) bool {
		n := c.nodes[path]
		return n != nil && n.Stat == s
	}
}

// matchesAbsence reports whether the cache also lacks a znode that was missing at p, and so stays
// readable. The znode may have existed in between, so the next state is served only from p on.
func (c *Copy) matchesAbsence(path string, p position) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.version == 0 || c.nodes[path] != nil {
		return false
	}
	if !c.hasReached(p) {
		c.nextState.include(p)
	}
	return true
}

// reflectsSessionEnd returns a function that reports whether the cache has dropped all ephemeral
// znodes of the session.
func reflectsSessionEnd(id tiers.SessionID) func(*Copy) bool {
	return func(c *Copy) bool { return c.owners[id] == 0 }
}

// addBarriers blocks reads from each of the cached subtrees until it satisfies the given barrier.
// It returns immediately, and runs the callback once all subtrees have caught up or timed out.
func addBarriers(copies []*Copy, f barrier, done func()) {
	var left atomic.Int64
	left.Store(int64(len(copies)))
	f.notify = func() {
		if left.Add(-1) == 0 {
			done()
		}
	}
	for _, c := range copies {
		own := f
		c.addBarrier(&own)
	}
	if len(copies) == 0 {
		done()
	}
}
