package mirror

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A fallback read is served from the cache because no member is reachable. Its result may lack
// changes that happened before the reader set its persistent watches, or before the last zxid that
// it saw. No member sends events for those changes, so the cache must notify the watchers itself.

// staleRead records the latest read that was served from the cache while no member was reachable.
// It is kept until the source shows whether the cached data was current at that time.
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

// resolveStaleRead follows up on a read that was served from c while no member was reachable. If
// its data proved outdated, the persistent watchers are told to reread. If it proved current, the
// read is forgotten. The caller must hold c.mu.
func (c *Copy) resolveStaleRead(outdated bool) {
	if r := c.staleRead; r != nil && (outdated || c.fresh.After(r.at)) {
		if c.staleRead = nil; outdated {
			r.invalidate()
		}
	}
}
