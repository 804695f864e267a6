package mirror

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A fallback read is served from the cache because no member can serve it. It may lack changes that
// precede the reader's last zxid or its persistent watches, and no member sends events for those
// changes.

// staleRead records the latest fallback read of a cached subtree that the source has not confirmed
// as current since.
type staleRead struct {
	at         time.Time // comparable with Copy.fresh
	invalidate func()    // makes the persistent watchers that existed at that time reread
}

// readFallback serves q from the cache when no member can. If the cached data later proves
// outdated, the persistent watches that were set on the member are notified.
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

// resolveStaleRead settles the pending fallback read after c was updated or dropped, and notifies
// watchers if that read was outdated. The caller must hold c.mu.
func (c *Copy) resolveStaleRead(outdated bool) {
	if r := c.staleRead; r != nil && (outdated || c.fresh.After(r.at)) {
		if c.staleRead = nil; outdated {
			r.invalidate()
		}
	}
}
