package eventual

import (
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
)

// This file keeps members in agreement on zxids that derive from tombstones.
//
// An implicit parent, or a znode that follows a later one of another owner, has raised zxids, which
// derive from all records of its path; see crdt.Shown. No member discards a tombstone of such a
// path. But members discard tombstones at different times, so only some may still have one when the
// zxids are raised, and the version vectors of the others reject it. A member therefore writes the
// old tombstones of a path again when it raises the zxids. Rewriting the znode instead could revive
// it, if this member has missed its deletion.
//
// For example, an ephemeral znode ends during a partition, and A discards its tombstone a minute
// before B would. In that minute, the partition heals, and an older persistent znode arrives at the
// same path. B raises its zxids above the tombstone, and repeats the tombstone so that A does too.
//
// A repeated tombstone can raise the zxids on the next member, which then repeats it too. That
// ends, because a member repeats nothing while the zxids stay raised.

// hasRaisedZxids reports whether the zxids of z derive from other records than its own.
func (z *znode) hasRaisedZxids() bool { return z.extra().changed != 0 }

// trackRaised schedules repeatTombstones for the znode z at path if it has raised zxids, which it
// must not have had before. The caller must hold v.mu.
func (v *view) trackRaised(path string, z *znode) {
	if !z.hasRaisedZxids() {
		return
	}
	if v.raised == nil {
		v.raised = make(map[string]struct{})
	}
	v.raised[path] = struct{}{}
}

// repeatTombstones returns a copy of each tombstone that other members may have discarded, at the
// paths whose zxids have been raised since the last call. The caller must hold view.mu and commit
// the returned records.
func (w *writer) repeatTombstones(now time.Time) (rs []*crdt.Record) {
	v := w.t.view
	// No member drops a tombstone within dropAfter of its clock. Half of that allows for clock skew.
	recent := millisToClock(w.t.clocks.wall(now).Add(-dropAfter / 2).UnixMilli())
	for _, path := range slices.Sorted(maps.Keys(v.raised)) {
		if z := v.znodes[path]; z == nil || !z.hasRaisedZxids() {
			continue
		}
		for _, r := range v.records.On(path) {
			if r.Deleted && r.Whole && r.Clock < recent && !w.mayRestore(r) {
				rs = append(rs, w.successor(r, now))
			}
		}
	}
	v.raised = nil
	return rs
}

// mayRestore reports whether a member could restore a znode from the tombstone r. A copy of r could
// then revive a znode that has since been restored and deleted. The caller must hold view.mu.
func (w *writer) mayRestore(r *crdt.Record) bool {
	return keepsContent(r) || suspended(r) && !w.t.sessionEnded(r.Session)
}
