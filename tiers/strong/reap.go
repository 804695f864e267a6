package strong

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

const (
	// reapedPerMinute limits the containers and TTL znodes that are deleted per minute, as in
	// ZooKeeper, because each deletion is a separate commit.
	reapedPerMinute = 10_000
	// reapLimit and reapBytes limit the number and total path length of the deletions in one log
	// entry.
	reapLimit = 1024
	reapBytes = 1 << 20
)

// reaper runs on the leader and proposes the deletion of empty containers and implicit parents, and
// of expired TTL znodes. The tree checks each candidate again when it applies the entry, because
// the znode may have gained a child or been recreated in the meantime.
type reaper struct {
	*engine
	tree *tree.Tree
	time *treeTime
}

// run scans for znodes to delete every Config.ReapInterval, and maintains r.time, until
// ctx is canceled.
func (r *reaper) run(ctx context.Context) {
	tick := time.NewTicker(r.cfg.ReapInterval)
	defer tick.Stop()
	marks := align.NewTicker(markInterval)
	defer marks.Stop()
	var minute time.Time // start of the current rate limit window
	left := 0            // deletions still allowed in that window
	for {
		select {
		case <-ctx.Done():
			return
		case <-marks.C:
			r.time.mark()
			r.time.correct(ctx)
		case now := <-tick.C:
			if now.Sub(minute) >= time.Minute {
				minute, left = now, reapedPerMinute
			}
			if r.leaderTerm() != 0 && left > 0 {
				left -= r.reapBatch(ctx, left)
			}
			if r.leaderTerm() != 0 {
				r.reapImplicit(ctx)
			}
		}
	}
}

// reapBatch proposes the deletion of a limited number of empty containers and expired TTL znodes,
// and returns how many deletions were committed.
func (r *reaper) reapBatch(ctx context.Context, limit int) (proposed int) {
	asOf, now, read := r.time.mark(), r.cfg.Clock(), time.Now()
	trustWallClock, usedWallClock := true, false
	expired := func(z tree.Lifetime) bool {
		ok, byWallClock := r.time.expired(z, now.UnixMilli())
		usedWallClock = usedWallClock || byWallClock
		return ok && (trustWallClock || !byWallClock)
	}
	due := r.scan(ctx, expired, limit)
	if usedWallClock && !r.time.confirm(ctx, now, read) {
		trustWallClock = false
		due = r.scan(ctx, expired, limit)
	}
	if r.tree.Level() < tree.Level4 {
		asOf = 0
	}
	proposed, err := r.propose(ctx, asOf, due)
	if err != nil {
		r.log.Debug("failed to commit the deletion of containers and TTL znodes", "err", err)
	}
	return proposed
}

// scan returns a limited number of empty containers and expired TTL znodes.
func (r *reaper) scan(
	ctx context.Context, expired func(tree.Lifetime) bool, limit int,
) (due []tree.Reaping) {
	for from, more := 0, true; more && len(due) < limit && ctx.Err() == nil; more = from != 0 {
		var some []tree.Reaping
		some, from = r.tree.Due(expired, from)
		due = append(due, r.withoutMountParents(r.tree.OmitGrants(some))...)
	}
	return due[:min(len(due), limit)]
}

// reapImplicit deletes the empty implicit parents, and then their implicit ancestors that become
// empty. It has no rate limit, because it must keep up with applications that use a new lock for
// each request.
func (r *reaper) reapImplicit(ctx context.Context) {
	var due []tree.Reaping
	for from, more := 0, true; more && ctx.Err() == nil; more = from != 0 {
		var some []tree.Reaping
		some, from = r.tree.EmptyImplicit(from)
		due = append(due, r.tree.OmitGrants(some)...)
	}
	for len(due) > 0 {
		due = r.withoutMountParents(due)
		n, err := r.propose(ctx, 0, due)
		if err != nil {
			r.log.Debug("failed to commit the deletion of implicit parents", "err", err)
			return
		}
		due = r.tree.OmitGrants(r.tree.EmptyImplicitAbove(due[:n]))
	}
}

// withoutMountParents removes the candidates that have a child in another tree. It reads the routes
// after the scan, so that they reflect any move that has left a candidate empty.
func (r *reaper) withoutMountParents(due []tree.Reaping) []tree.Reaping {
	if len(due) == 0 || r.cfg.MountParents == nil {
		return due
	}
	keep := r.cfg.MountParents()
	return slices.DeleteFunc(due, func(c tree.Reaping) bool { return slices.Contains(keep, c.Path) })
}

// propose commits the deletion of the given znodes, in as many log entries as necessary, and
// returns how many deletions were committed. asOf is the entries' ReapAsOf.
func (r *reaper) propose(
	ctx context.Context, asOf tiers.Zxid, due []tree.Reaping,
) (proposed int, err error) {
	for len(due) > 0 && ctx.Err() == nil && r.leaderTerm() != 0 {
		n, size := 0, 0
		for n < min(len(due), reapLimit) && (n == 0 || size+len(due[n].Path) < reapBytes) {
			size += len(due[n].Path) + 16
			n++
		}
		if err := r.commit(&tree.Entry{Reap: due[:n], ReapAsOf: asOf}); err != nil {
			return proposed, err
		}
		r.log.Debug("deleted unused or expired znodes", "candidates", n)
		proposed += n
		due = due[n:]
	}
	return proposed, nil
}
