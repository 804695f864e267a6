package mirror

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A fallback read is served from a copy because no member can serve it. It may lack changes that
// precede the reader's last zxid or its persistent watches, and no member sends events for those.

// staleRange holds the zxids that clients may have seen while one of their one-shot watches was
// based on an older fallback read. It only grows, which at worst causes a spurious event.
type staleRange struct {
	served atomic.Int64 // the highest zxid of any cached read
	open   atomic.Bool  // no member has served a read since the last fallback; written under mu

	mu        sync.Mutex
	valid     bool       // guarded by mu
	low, high tiers.Zxid // high applies unless open; guarded by mu
}

// extend records a fallback read of state z.
func (r *staleRange) extend(z tiers.Zxid) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.valid || z < r.low {
		r.valid, r.low = true, z
	}
	r.open.Store(true)
}

// seal records that a member serves reads again, and has reached z.
func (r *staleRange) seal(z tiers.Zxid) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open.Swap(false) {
		r.high = max(r.high, z, tiers.Zxid(r.served.Load()))
	}
}

// rewind makes a watch that q rearms report all changes that its client may not have been shown.
func (r *staleRange) rewind(q *tiers.Query, c *tiers.Contract) {
	if q.Watch == nil || !q.Watch.Rearm || c.Linearizable {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := *q.Watch; r.valid && w.Since > r.low && (r.open.Load() || w.Since <= r.high) {
		w.Since = r.low
		q.Watch = &w
	}
}

// staleRead is the latest fallback read of a copy whose state has not been confirmed since.
type staleRead struct {
	at         time.Time // comparable with Copy.fresh
	invalidate func()    // makes the persistent watchers of that time reread
}

// readFallback serves q from a copy. If that state proves outdated, persistent watches at the
// member are notified.
func (t *Tier) readFallback(q *tiers.Query, need Need) (v tiers.View, ok bool, err error) {
	c := t.mirror.Find(q.Path)
	if c == nil {
		return v, false, nil
	}
	c.mu.RLock()
	state := c.state
	c.mu.RUnlock()
	if t.armsAtMember(q) {
		v, ok, err = t.readAndResume(q, need)
	} else {
		v, ok, err = t.mirror.Read(q, need)
	}
	if !ok || t.stream == nil {
		return v, ok, err
	}
	if v.Armed && t.up.Contract(q.Path).ReplicatedZxids {
		t.stale.extend(v.Zxid)
	}
	r := &staleRead{t.mirror.clock.Now(), t.stream.Invalidator(c.path, v.Zxid)}
	c.mu.Lock()
	c.staleRead = r
	outdated := c.state != state || c.ctx.Err() != nil
	c.mu.Unlock()
	if outdated {
		r.invalidate()
	}
	return v, true, err
}

// resolveStaleRead is called after c was updated or dropped. Callers hold mu.
func (c *Copy) resolveStaleRead(outdated bool) {
	if r := c.staleRead; r != nil && (outdated || c.fresh.After(r.at)) {
		if c.staleRead = nil; outdated {
			r.invalidate()
		}
	}
}
