package eventual

import (
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
)

// This file keeps the records that members write by themselves from undoing a deletion, and a
// repeated deletion from undoing a later write.
//
// A merge keeps the record with the greater epoch and clock. That is the later of two clients'
// writes, but a member also writes records that only copy or end the state that it knows: it takes
// over a session, expires one, reaps a znode, or repairs another member's record. A setACL copies
// the data in the same way. Such a record has a new clock, so it supersedes a deletion that its
// writer has missed.
//
// Records are therefore also compared by their horizon, the clock of the last write by a client
// that they account for. A member that sees a deletion lose to a record with an earlier horizon
// repeats the deletion. The new tombstone keeps the horizon of the original, and a member restores
// any later change that such a tombstone supersedes.
//
// For example, a TTL znode is created at 1, renewed at 2 and deleted at 3. A member that has missed
// both reaps it at 5, with the horizon 1. Another member has only the renewal, and restores it at
// 7, with the horizon 2. The deleting member answers either record with a tombstone whose horizon
// is 3. If a client has created the znode again at 4, its member restores that create.
//
// The exchange ends, because each of these records replaces one with an earlier horizon, or a znode
// with the same horizon, and none has a new horizon. Only the restoration of a reaped parent
// advances it, by one, and that needs a child which the reaping has missed; see reapedparents.go.

// horizon returns the hybrid clock of the last create, data change or delete by a client that r
// accounts for. The record must be whole.
func horizon(r *crdt.Record) uint64 {
	if isDeletion(r) && r.Cause == 0 {
		return r.Clock
	}
	return r.Changed
}

// isDeletion reports whether r is the tombstone of a client's delete or of a reaping, or repeats
// one. The other tombstones end a session, or are stripped.
func isDeletion(r *crdt.Record) bool { return r.Deleted && r.Session == 0 && !isStripped(r) }

// isStripped reports whether r only carries the child list change count of an obsolete record. It
// resembles the tombstone of a client's delete, but has no modification time.
func isStripped(r *crdt.Record) bool { return r.Deleted && r.Session == 0 && r.Mtime == 0 }

// repeatDeletion handles two records of one path and owner, of which winner is the current one. If
// loser is a deletion that winner does not account for, it returns a tombstone that repeats the
// deletion, and otherwise nil. Either record may be nil. The caller must hold view.mu and commit
// the returned record.
func (w *writer) repeatDeletion(loser, winner *crdt.Record, now time.Time) *crdt.Record {
	if loser == nil || winner == nil || !loser.Whole || !winner.Whole || !isDeletion(loser) {
		return nil
	}
	deleted := horizon(loser)
	switch {
	case winner.Compare(loser) <= 0, horizon(winner) > deleted:
		return nil
	case horizon(winner) == deleted && winner.Deleted && winner.Session == 0:
		return nil // the same deletion
	case loser.Ended != 0 && winner.Created > loser.Created:
		return nil // a delete spares an ephemeral znode that its member has not received
	}
	return w.copyDeletion(loser, winner, now)
}

// renewDeletion handles a current record that has defeated a znode which the version vector did not
// cover. If it is a deletion so old that other members may have discarded it, they accept that
// znode, and their vectors keep them from receiving the deletion again. renewDeletion then returns
// a tombstone that repeats it, and otherwise nil. The caller must hold view.mu and commit the
// returned record.
func (w *writer) renewDeletion(current *crdt.Record, now time.Time) *crdt.Record {
	// A repeated deletion has an old clock, and a reaped parent's tombstone has an old Mtime.
	written := max(current.Clock, millisToClock(current.Mtime))
	recent := millisToClock(w.t.clocks.wall(now).Add(-w.t.tombstoneHorizon()).UnixMilli())
	if !current.Whole || !isDeletion(current) || written >= recent {
		return nil
	}
	return w.copyDeletion(current, current, now)
}

// copyDeletion returns a tombstone that repeats the deletion loser, and supersedes winner.
func (w *writer) copyDeletion(loser, winner *crdt.Record, now time.Time) *crdt.Record {
	deleted := horizon(loser)
	x := w.deletion(winner, now)
	x.Ended, x.Created, x.Changed = loser.Ended, max(loser.Created, winner.Created), deleted
	// The tombstone supersedes only winner, and not the writes that have followed it elsewhere.
	x.Epoch, x.Clock = winner.Epoch, max(winner.Clock+1, deleted)
	// A cause makes Changed the horizon. Reaped would report an ephemeral znode as lost.
	x.Cause = crdt.Reaped
	if loser.Ended != 0 && loser.Cause != crdt.Reaped {
		x.Cause = crdt.Closed
	}
	switch {
	case loser.Cause == crdt.Reaped && horizon(winner) == deleted && isReapable(winner) &&
		w.t.view.records.Children(winner.Path).Count != 0:
		keepContent(x, winner) // it has the reaped data, and may have a later ACL
	case keepsContent(loser):
		keepContent(x, loser)
	}
	return x
}

// repairLoser is repeatDeletion for a remote record r that has lost to the current one on arrival.
// The end of a session needs no repair here, because the znode is invisible either way. The session
// may also have created it again after r, and a repeated deletion would erase it from the lost
// znodes.
func (w *writer) repairLoser(r, current *crdt.Record, now time.Time) *crdt.Record {
	if current != nil && current.Session != 0 &&
		(!mayBeVisible(current) || w.t.sessionEnded(current.Session)) {
		return nil
	}
	// If r sorts higher, it has lost because the version vector covers it, so it is obsolete.
	if current != nil && isDeletion(current) && current.Compare(r) > 0 && createdAfter(r, current) {
		return w.restoreChange(r, current, now)
	}
	return w.repeatDeletion(r, current, now)
}

// createdAfter reports whether the znode r was created after the deletion d of the same path and
// owner, and not by a previous host of its session. d can then supersede r only by an epoch that it
// has inherited from another owner. The writer of r has not received d, or has already forgotten
// it.
func createdAfter(r, d *crdt.Record) bool {
	return r.Whole && d.Whole && r.Created > d.Clock && r.Attached >= d.Attached
}

// restoreChange handles a deletion r, which has replaced the record old. If r reaps a znode or
// repeats a deletion, its writer may have missed a later change, such as the renewal of a TTL. If
// old is such a change, restoreChange returns a record that restores it, and otherwise nil. It
// also restores a znode that was created after any deletion r. The caller must hold view.mu and
// commit the returned record.
func (w *writer) restoreChange(old, r *crdt.Record, now time.Time) *crdt.Record {
	if old == nil || r.Cause == 0 && !createdAfter(old, r) || !old.Whole || !mayBeVisible(old) ||
		old.Changed <= horizon(r) || w.t.sessionEnded(old.Session) {
		return nil
	}
	x, position := *old, w.replace(r, now)
	x.Origin, x.Seq, x.ListChange = position.Origin, position.Seq, 0
	x.Epoch, x.Clock = position.Epoch, max(position.Clock, old.Clock)
	w.trackSuspended(&x)
	return &x
}
