package mirror

import (
	"context"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// ServesOffline reports whether application data can be read without a member: from memory, from
// the disk cache or through a relay. It loads subtrees from disk until it finds such data or ctx is
// done.
func (t *Tier) ServesOffline(ctx context.Context) bool {
	if t.up.FeedsOnly() || slices.ContainsFunc(t.mirror.allCopies(), t.hasApplicationData) {
		return true
	}
	if !t.up.Cut() { // data from disk is served only once the upstream is known to be unreachable
		return false
	}
	for path := range t.disk.Paths() {
		c := t.mirror.split(path)
		if c != nil && c.Wait(ctx) && t.hasApplicationData(c) {
			return true
		}
		if ctx.Err() != nil {
			break
		}
	}
	return false
}

// hasApplicationData reports whether c can serve a znode that an application has written. System
// znodes and the empty roots of routes do not count, because an idle agent caches those too.
func (t *Tier) hasApplicationData(c *Copy) bool {
	if tiers.AtOrBelow(c.path, "/zookeeper") {
		return false
	}
	routes, maxAge := t.up.Prefixes(), t.up.Contract(c.path).MaxStaleness
	c.mu.RLock()
	defer c.mu.RUnlock()
	if !c.canServe() || maxAge > 0 && c.m.clock.Now().Sub(c.fresh) > maxAge {
		return false
	}
	for path, n := range c.nodes {
		if !tiers.AtOrBelow(path, "/zookeeper") &&
			(len(n.Data) > 0 || !slices.Contains(routes, path)) {
			return true
		}
	}
	return false
}
