package mirror

import (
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
	known     time.Time
	satisfied func(c *Copy) bool // reports whether the cache reflects the change; needs Copy.mu
	notify    func()             // called once, when satisfied or timed out; may be nil
	onTimeout func()             // if set, replaces notify on a timeout, after readBarrierTimeout
	timer     *time.Timer        // enforces the timeout; nil if notify is nil
	last      bool               // all earlier barriers must be satisfied first

	// The following fields are guarded by Copy.mu.
	previous *barrier // the preceding barrier, if that must be satisfied first
	done     bool
}

// addBarrier blocks reads from the cached subtree until it reflects the change that f describes. If
// it already does, or the subtree is not loaded or has been dropped, f.notify is called
// immediately.
func (c *Copy) addBarrier(f *barrier) {
	c.mu.Lock()
	tell := f.notify
	if n := len(c.barriers); f.last && n > 0 {
		f.previous = c.barriers[n-1]
	}
	switch {
	case c.ctx.Err() != nil, c.state > 0 && c.satisfies(f):
	case c.state == 0: // the cache is not loaded, so it has no watches to wait for
		f.notify = nil
		c.barriers = append(c.barriers, f)
	default:
		if tell = nil; f.notify != nil {
			wait := writeBarrierTimeout
			if f.onTimeout != nil {
				wait = readBarrierTimeout
			}
			f.timer = time.AfterFunc(wait, func() { c.expireBarrier(f) })
		}
		c.barriers = append(c.barriers, f)
	}
	c.mu.Unlock()
	if tell != nil {
		tell()
	}
}

// isBlocked reports whether a barrier or an absence prevents reads. The caller must hold c.mu.
func (c *Copy) isBlocked() bool {
	return (len(c.barriers) > 0 || c.absences.contradicted) &&
		(c.m.suspendsOrder == nil || !c.m.suspendsOrder())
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
		known: time.Now(), satisfied: func(*Copy) bool { return true }, last: true,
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
	return c.isFreshAfter(f.known) || f.previous == nil && f.satisfied(c)
}

// isFreshAfter reports whether the cache contains all writes up to t. The caller must hold c.mu.
func (c *Copy) isFreshAfter(t time.Time) bool { return c.fresh.After(t.Add(c.m.clock.Slept())) }

// expireBarrier stops a caller from waiting any longer for the cache to catch up with a change.
// Cached reads remain blocked until it has caught up.
func (c *Copy) expireBarrier(f *barrier) {
	c.mu.Lock()
	tell := f.notify
	if tell != nil && f.onTimeout != nil {
		tell = f.onTimeout
	}
	f.notify = nil
	c.mu.Unlock()
	if tell != nil {
		tell()
	}
}

// releaseBarriers removes the barriers whose changes the cache now reflects, or every barrier if
// all is set, and returns their callbacks. The caller must hold c.mu and run the callbacks after
// unlocking it.
func (c *Copy) releaseBarriers(all bool) (tell []func()) {
	c.barriers = slices.DeleteFunc(c.barriers, func(f *barrier) bool {
		if !all && !c.satisfies(f) {
			return false
		}
		f.done = true
		if f.notify != nil {
			f.timer.Stop()
			tell = append(tell, f.notify)
			f.notify = nil
		}
		return true
	})
	return tell
}

// release cleans up after a subtree has been dropped from the cache. It wakes the callers that wait
// for it and closes the change feeds that it serves.
func (c *Copy) release() {
	c.mu.Lock()
	tell, feeder := c.releaseBarriers(true), c.feeder
	c.feeder = nil
	c.resolveStaleRead(c.m.ctx.Err() == nil)
	c.mu.Unlock()
	if feeder != nil {
		feeder.Close()
	}
	for _, f := range tell {
		f()
	}
}

// reflectsWrite returns a function that reports whether the cache has caught up with the result of
// txn, whether that succeeded or failed.
func reflectsWrite(txn *tiers.Txn, r *tiers.Receipt, err error) func(*Copy) bool {
	return func(c *Copy) bool {
		if c.replicated && r.Zxid > 0 && c.zxid >= r.Zxid {
			return true
		}
		for i := range txn.Ops {
			if i >= len(r.Results) || !tiers.AtOrBelow(txn.Ops[i].Path, c.path) {
				continue
			}
			op, result := &txn.Ops[i], &r.Results[i]
			switch {
			case err == nil && !c.reflectsOp(op, result),
				errors.Is(result.Err, tiers.ErrNodeExists) && c.nodes[op.Path] == nil,
				errors.Is(result.Err, tiers.ErrNoNode) && c.nodes[op.Path] != nil,
				errors.Is(result.Err, tiers.ErrBadVersion) && c.hasExpectedVersion(op):
				return false
			}
		}
		return true
	}
}

// hasExpectedVersion reports whether the cached znode has the version that op expects. The caller
// must hold c.mu.
func (c *Copy) hasExpectedVersion(op *tiers.Op) bool {
	n := c.nodes[op.Path]
	switch {
	case n == nil:
		return false
	case op.Kind == tiers.OpSetACL:
		return n.Stat.Aversion == op.Version
	case op.Kind == tiers.OpCheckMzxid:
		return n.Stat.Mzxid == op.AsOf
	case op.Kind == tiers.OpCheckCzxid:
		return n.Stat.Czxid == op.AsOf
	}
	return n.Stat.Version == op.Version
}

// reflectsOp reports whether the cache includes the effect of a successful operation. The caller
// must hold c.mu.
func (c *Copy) reflectsOp(op *tiers.Op, r *tiers.Result) bool {
	switch op.Kind {
	case tiers.OpDelete:
		return c.nodes[op.Path] == nil
	case tiers.OpCreate:
		return c.has(r.Path, &r.Stat)
	case tiers.OpSetData, tiers.OpSetACL:
		return c.has(op.Path, &r.Stat)
	}
	return true
}

// has reports whether the cached znode at path is at least as new as s. The caller must hold c.mu.
func (c *Copy) has(path string, s *tiers.Stat) bool {
	n := c.nodes[path]
	if n == nil {
		return false
	}
	is := &n.Stat
	return is.Czxid > s.Czxid || is.Czxid == s.Czxid && is.Mzxid >= s.Mzxid &&
		is.Aversion >= s.Aversion && is.Pzxid >= s.Pzxid
}

// reflectsRead returns a function that reports whether the cache is at least as new as the result
// of a read from the member.
func reflectsRead(path string, v *tiers.View, err error) func(*Copy) bool {
	stat := v.Stat
	return func(c *Copy) bool {
		if err != nil {
			return c.nodes[path] == nil
		}
		return c.has(path, &stat)
	}
}

// reflectsSessionEnd returns a function that reports whether the cache has dropped all ephemeral
// znodes of the session.
func reflectsSessionEnd(id tiers.SessionID) func(*Copy) bool {
	return func(c *Copy) bool { return c.owners[id] == 0 }
}

// addBarriers blocks reads from each of the cached subtrees until it meets the given condition. It
// returns immediately, and runs the callback once all subtrees have caught up or timed out.
func addBarriers(copies []*Copy, shown func(*Copy) bool, last bool, done func()) {
	var left atomic.Int64
	left.Store(int64(len(copies)))
	now := time.Now()
	for _, c := range copies {
		c.addBarrier(&barrier{known: now, satisfied: shown, last: last, notify: func() {
			if left.Add(-1) == 0 {
				done()
			}
		}})
	}
	if len(copies) == 0 {
		done()
	}
}
