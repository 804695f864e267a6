package mirror

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A fallback read is served from a copy because no member can serve it. It may lack changes that
// precede the reader's last zxid or its persistent watches, and no member sends events for those.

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
