package eventual

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
	"github.com/strata-coord/strata/tiers/internal/access"
)

// maxReaped is the maximum number of container and TTL znodes deleted in one pass.
const maxReaped = 1000

// reapLoop calls reap every ReapInterval until ctx is done.
func (t *Tier) reapLoop(ctx context.Context) {
	tick := time.NewTicker(t.cfg.ReapInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			t.reap(now)
		}
	}
}

// reap deletes containers that have lost their last child, and childless TTL znodes whose data has
// not changed for their TTL. Each member waits an extra ReapInterval for each live member that
// precedes it by name, so that normally only the first does this. If another member concurrently
// creates a child, the znode remains visible as that child's implicit parent.
func (t *Tier) reap(now time.Time) {
	turn := time.Duration(t.membership().rank) * t.cfg.ReapInterval
	var keep []string
	if t.cfg.MountParents != nil {
		keep = t.cfg.MountParents() // before locking: a route change calls SetMounts
	}
	v := t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	var wrote []*crdt.Record
	wall := t.clocks.wall(now)
	for path, since := range v.reapable {
		z := v.znodes[path]
		idle := wall.Sub(since) - turn
		switch {
		case len(z.extra().kids) > 0 || idle < 0, z.record.Container && z.extra().changes == 0:
		case slices.Contains(keep, path), v.holdsGrant(path, z):
		case z.record.Container || idle > time.Duration(z.record.TTL)*time.Millisecond:
			wrote = append(wrote, t.writer.endAll(path, now)...)
		}
		if len(wrote) >= maxReaped {
			break
		}
	}
	setCause(wrote, crdt.Reaped)
	for _, r := range wrote {
		t.writer.commit(r)
	}
	t.publish(wrote)
}

// holdsGrant reports whether the znode z at path is a directory that must be kept for its ACL; see
// [access.HoldsGrant]. A TTL znode that never had children is a value, and always expires. The
// caller must hold v.mu.
func (v *view) holdsGrant(path string, z *znode) bool {
	return z.extra().changes != 0 &&
		access.HoldsGrant(z.record.Aversion, z.list(), v.znodes[tiers.ParentPath(path)].list())
}

// trackReapable records the last modification time of a container or TTL znode. For a container,
// changes to the child list count as modifications. The caller must hold v.mu.
func (v *view) trackReapable(path string) {
	z := v.znodes[path]
	if z == nil || z.record == nil || !z.record.Container && z.record.TTL == 0 {
		delete(v.reapable, path)
		return
	}
	_, at := z.clocks()
	if z.record.Container {
		at = max(at, z.extra().listClock)
	}
	v.reapable[path] = time.UnixMilli(int64(at >> 16))
	// If the modification time is in the future because the writer's clock is ahead, use local
	// time, so that the znode's automatic deletion is not postponed.
	if now := v.clocks.wall(time.Now()); now.Before(v.reapable[path]) {
		v.reapable[path] = now
	}
}
