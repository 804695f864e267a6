package eventual

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
	"github.com/strata-coord/strata/tiers/internal/access"
	"github.com/strata-coord/strata/tiers/internal/duequeue"
)

// reapBatch is the number of container and TTL znodes that are examined while the tree is locked.
const reapBatch = 1000

// reapLoop deletes the znodes that are due every ReapInterval, until ctx is done. Each member
// waits an extra ReapInterval for each live member that precedes it by name, so that normally only
// the first does this.
func (t *Tier) reapLoop(ctx context.Context) {
	tick := time.NewTicker(t.cfg.ReapInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			turn := time.Duration(t.membership().rank) * t.cfg.ReapInterval
			cutoff := t.clocks.wall(now).Add(-turn).UnixMilli()
			for ctx.Err() == nil && t.reap(cutoff) {
			}
		}
	}
}

// reap deletes containers that have lost their last child, and childless TTL znodes whose data has
// not changed for their TTL. It handles one batch of those that are due at cutoff, in Unix
// milliseconds, oldest first. It reports whether more may remain. If another member concurrently
// creates a child, the znode remains visible as that child's implicit parent. If it changes the
// data, it restores the znode; see restoreChange.
func (t *Tier) reap(cutoff int64) (more bool) {
	var keep []string
	if t.cfg.MountParents != nil {
		keep = t.cfg.MountParents() // before locking: a route change calls SetMounts
	}
	v := t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	var wrote []*crdt.Record
	now := time.Now()
	for range reapBatch {
		var path string
		if path, more = v.reapable.First(cutoff); !more {
			break
		}
		z := v.znodes[path]
		if len(z.extra().kids) > 0 || z.record.Container && z.extra().changes == 0 {
			v.reapable.Remove(path) // a change to the child list adds it again
			continue
		}
		v.reapable.Set(path, duequeue.Key{At: cutoff + 1}) // the next pass checks it, if it remains
		if !slices.Contains(keep, path) && !v.holdsGrant(path, z) {
			wrote = append(wrote, t.writer.endAll(path, now)...)
		}
	}
	setCause(wrote, crdt.Reaped)
	for _, r := range wrote {
		t.writer.commit(r)
	}
	t.publish(wrote)
	return more
}

// holdsGrant reports whether the znode z at path is a directory that must be kept for its ACL; see
// [access.HoldsGrant]. A TTL znode that never had children is a value, and always expires. The
// caller must hold v.mu.
func (v *view) holdsGrant(path string, z *znode) bool {
	return z.extra().changes != 0 &&
		access.HoldsGrant(z.record.Aversion, z.list(), v.znodes[tiers.ParentPath(path)].list())
}

// trackReapable records when a container or TTL znode is due: its TTL after its last modification.
// For a container, changes to the child list count as modifications. The caller must hold v.mu.
func (v *view) trackReapable(path string) {
	z := v.znodes[path]
	if z == nil || z.record == nil || !z.record.Container && z.record.TTL == 0 {
		v.reapable.Remove(path)
		return
	}
	_, at := z.clocks()
	if z.record.Container {
		at = max(at, z.extra().listClock)
	}
	// If the modification time is in the future because the writer's clock is ahead, use local
	// time, so that the znode's automatic deletion is not postponed.
	due := min(int64(at>>16), v.clocks.wall(time.Now()).UnixMilli())
	if !z.record.Container {
		due += z.record.TTL + 1 // the modification time is rounded down
	}
	v.reapable.Set(path, duequeue.Key{At: due, Order: int64(at)})
}

// sameLifetime reports whether two records exist and are deleted automatically by the same rule.
func sameLifetime(r, s *crdt.Record) bool {
	return r != nil && s != nil && r.Container == s.Container && r.TTL == s.TTL
}
