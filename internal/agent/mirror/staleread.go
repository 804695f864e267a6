package mirror

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// staleRead records the latest fallback read of a subtree; see Tier.decideRead. Its result may lack
// changes that happened before the reader set its persistent watches, or before the last zxid that
// it saw. No member sends events for those changes, so the cache must notify the watchers itself.
// The record is kept until the source shows whether the cached data was current at that time.
type staleRead struct {
	at         time.Time // comparable with Copy.fresh
	invalidate func()    // makes the persistent watchers that existed at that time reread
}

// recordStaleRead records a fallback read that has returned the given zxid. version is c.version
// from before the read, so that an update in between counts as proof that the data was outdated.
func (c *Copy) recordStaleRead(version uint64, zxid tiers.Zxid) {
	r := &staleRead{c.m.clock.Now(), c.m.up.Invalidator(c.path, zxid)}
	c.mu.Lock()
	c.staleRead = r
	outdated := c.version != version || c.ctx.Err() != nil
	c.mu.Unlock()
	if outdated {
		r.invalidate()
	}
}

// resolveStaleRead follows up on a read that was served from c while no member was reachable. If
// its data proved outdated, the persistent watchers are told to reread. If it proved current, the
// read is forgotten. The caller must hold c.mu.
func (c *Copy) resolveStaleRead(outdated bool) {
	if r := c.staleRead; r != nil && (outdated || c.fresh.After(r.at)) {
		c.staleRead = nil
		if outdated {
			r.invalidate()
		}
	}
}
