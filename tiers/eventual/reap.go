package eventual

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/store/duequeue"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

// This file deletes expired TTL znodes and empty containers, which is called reaping.
//
// Any member may reap a znode, and it decides from its own records. It can be wrong if it has
// missed a renewal or a child, so it waits for them:
//
//   - A znode must have been due for half of ReapInterval. The other half lets the members take
//     turns, so that normally only one writes the tombstone.
//   - A member that has started or resumed from a pause first syncs with the others.
//   - A member without a quorum reaps no parent, that is, no container and no TTL znode that has
//     had children. Its other TTL znodes still expire, because their clients rely on the deadline,
//     and a renewal restores them. After the quorum has returned, the member first syncs too.
//
// The wait for a sync lasts at most half of ReapInterval, unless records are still arriving. If a
// reaping proves wrong all the same, restoreChange and reapedparents.go undo it.

const (
	// reapBatch is the number of container and TTL znodes that are examined while the tree is
	// locked.
	reapBatch = 1000
	// reapSteps divides ReapInterval into the turns of the members.
	reapSteps = 10
	// lastReapTurn is shared by all members from that rank. It ends a step before ReapInterval.
	lastReapTurn = reapSteps/2 - 2
	// maxReapTick is the longest interval between two checks for due znodes.
	maxReapTick = time.Second
)

// reapLoop reaps the znodes that are due, and restores reaped parents, until ctx is done. The
// deadlines derive from the records, so a restart does not postpone them.
func (t *Tier) reapLoop(ctx context.Context) {
	step := t.cfg.ReapInterval / reapSteps
	period := min(max(step, time.Millisecond), maxReapTick)

	// Until these times, this member may have missed records: it was stopped or paused, or it had
	// no quorum. They are zero once it has caught up.
	stopped, isolated := t.awake, time.Time{}
	checked := t.clock.Now()
	for range align.Ticks(ctx, period) {
		now := t.clock.Now()
		if now.Sub(checked) > period+minPause {
			stopped = now
		}
		if t.cfg.Register != nil && !t.cfg.Register.Decides() {
			isolated = now
		} else if t.caughtUpSince(isolated, now) {
			isolated = time.Time{}
		}

		if t.caughtUpSince(stopped, now) {
			stopped = time.Time{}
			t.restoreSyncedParents(now)
			t.view.spareParents(!isolated.IsZero())
			turn := time.Duration(min(t.membership().rank, lastReapTurn)) * step
			cutoff := t.clocks.wall(time.Now()).Add(-t.cfg.ReapInterval/2 - turn).UnixMilli()
			for ctx.Err() == nil && t.reap(cutoff) {
			}
		}
		checked = t.clock.Now()
	}
}

// caughtUpSince reports whether this member has the records that a majority of the members had at
// the given time, or has waited long enough for them. Both times are on Tier.clock.
func (t *Tier) caughtUpSince(at, now time.Time) bool {
	if at.IsZero() || now.Sub(at) >= t.cfg.ReapInterval/2 && !t.complete.transferring() {
		return true
	}
	reachable := t.gossip.reachable()
	searched := len(reachable) > 0 || t.complete.triedAll.Load()
	return searched && t.membership().majority && t.replicator.syncedSince(reachable, at)
}

// spareParents sets whether reap skips containers, and TTL znodes that have had children.
func (v *view) spareParents(spare bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sparesParents = spare
}

// reap deletes containers that have lost their last child, and childless TTL znodes whose data has
// not changed for their TTL. It handles one batch of those that are due at cutoff, in Unix
// milliseconds, oldest first. It reports whether more may remain.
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
	recheck := cutoff + 1 + (t.cfg.ReapInterval / reapSteps).Milliseconds()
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
		v.reapable.Set(path, duequeue.Key{At: recheck}) // applies only if the znode remains
		isParent := z.extra().changes != 0
		if isParent && v.sparesParents || slices.Contains(keep, path) || v.holdsGrant(path, z) {
			continue
		}

		tombstones := t.writer.endAll(path, now)
		setCause(tombstones, crdt.Reaped)
		if isParent {
			keepContent(tombstones[len(tombstones)-1], z.record)
		}
		wrote = append(wrote, tombstones...)
	}
	t.commitAndPublish(wrote)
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
	if z == nil || z.record == nil || !isReapable(z.record) {
		v.reapable.Remove(path)
		return
	}
	at := z.record.Changed // not the visible clock, which a restoration can raise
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

// isReapable reports whether r has the mode of a container or a TTL znode.
func isReapable(r *crdt.Record) bool { return r.Container || r.TTL != 0 }

// sameLifetime reports whether two records exist and are deleted automatically by the same rule.
func sameLifetime(r, s *crdt.Record) bool {
	return r != nil && s != nil && r.Container == s.Container && r.TTL == s.TTL
}
