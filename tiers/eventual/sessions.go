package eventual

import (
	"iter"
	"maps"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// open attaches a session to this member and returns records that take over its ephemeral znodes,
// including provisionally deleted ones. It does so even if the session is already attached here,
// because the session may have been attached elsewhere during a partition. The caller must hold
// view.mu.
func (w *writer) open(
	id tiers.SessionID,
	timeout time.Duration,
	now time.Time,
) (rs []*crdt.Record) {
	s := w.sessions[id]
	if s == nil {
		s = new(hosted)
		w.sessions[id] = s
		delete(w.moved, id)
		delete(w.ended, id)
	}
	s.timeout, s.touched, s.attached = timeout, now, w.attach(id, now)
	for _, old := range w.t.view.ephemerals(int64(id)) {
		rs = append(rs, w.claim(old, s, now))
	}
	for old := range w.restorable(id) {
		rs = append(rs, w.claim(old, s, now))
	}
	delete(w.suspended, id)
	return rs
}

// attach returns the hybrid clock value for a new attachment of the session. It exceeds the clocks
// of all the session's records, even those written by a member whose clock is ahead. The caller
// must hold view.mu.
func (w *writer) attach(id tiers.SessionID, now time.Time) uint64 {
	at := w.t.view.records.Tick(millisToClock(w.t.clocks.wall(now).UnixMilli()))
	for path := range w.t.view.owned.by(int64(id)) {
		at = max(at, w.t.view.records.Of(path, int64(id)).Clock+1)
	}
	for path := range w.suspended[id] {
		if r := w.t.view.records.Of(path, int64(id)); r != nil {
			at = max(at, r.Clock+1)
		}
	}
	return at
}

// touch records a heartbeat for the session. If another member's records indicated that the session
// had moved, a heartbeat reattaches it here, but only after moveGracePeriod, because earlier
// heartbeats may have been in flight during the move. The caller must hold view.mu and commit the
// returned records.
func (w *writer) touch(id tiers.SessionID, now time.Time) []*crdt.Record {
	if s := w.sessions[id]; s != nil {
		s.touched = now
		return nil
	}
	left, ok := w.moved[id]
	timeout := w.timeoutOf(id)
	if !ok || now.Sub(left) < moveGracePeriod || timeout == 0 {
		return nil
	}
	return w.open(id, timeout, now)
}

// timeoutOf returns the session timeout stored in the session's ephemeral records, including
// provisionally deleted ones, or 0 if it has none. The caller must hold view.mu.
func (w *writer) timeoutOf(id tiers.SessionID) time.Duration {
	for path := range w.t.view.owned.by(int64(id)) {
		return time.Duration(w.t.view.records.Of(path, int64(id)).Timeout) * time.Millisecond
	}
	for r := range w.restorable(id) {
		return time.Duration(r.Timeout) * time.Millisecond
	}
	return 0
}

// reclaimContested returns records that take back ephemeral znodes from other members that claim
// their session, if the quorum says that the session is attached here. The caller must hold view.mu
// and commit the returned records.
func (w *writer) reclaimContested(now time.Time) (rs []*crdt.Record) {
	for id := range w.contested {
		if s := w.sessions[id]; s != nil && w.t.life(id) == LifeHere {
			rs = append(rs, w.open(id, s.timeout, now)...)
		}
	}
	clear(w.contested)
	return rs
}

// rejectsSession reports whether the session has ended, so that its operations must be rejected.
// The caller must hold view.mu.
func (w *writer) rejectsSession(id tiers.SessionID) bool {
	if w.t.cfg.Register != nil {
		return w.t.sessionEnded(int64(id))
	}
	_, ended := w.ended[id]
	return ended
}

// suspended reports whether r is a provisional deletion of an ephemeral znode: a tombstone written
// while no quorum could decide whether the session had ended. It retains the znode's content, so
// that the znode can be restored if the session turns out to be alive.
func suspended(r *crdt.Record) bool { return r.Deleted && r.Session != 0 && r.Ctime != 0 }

// endRecord returns a tombstone for an ephemeral record. If the session may still be alive, the
// deletion is provisional and can be undone; see suspended. The caller must hold view.mu.
func (w *writer) endRecord(old *crdt.Record, now time.Time) *crdt.Record {
	r := w.tombstone(old, now)
	register, life := w.t.cfg.Register, w.t.life(tiers.SessionID(old.Session))
	if register == nil || life == LifeEnded || life == LifeUnknown && register.Decides() {
		return r
	}
	r.Data, r.Ctime, r.Mtime, r.Version = old.Data, old.Ctime, old.Mtime, old.Version
	w.trackSuspended(r)
	return r
}

// trackSuspended indexes r by session if it is a provisional deletion, so that the znode can be
// restored when the session reappears. The caller must hold view.mu.
func (w *writer) trackSuspended(r *crdt.Record) {
	if !suspended(r) {
		return
	}
	id := tiers.SessionID(r.Session)
	if w.suspended[id] == nil {
		w.suspended[id] = make(map[string]struct{})
	}
	w.suspended[id][r.Path] = struct{}{}
}

// restorable yields the provisional deletions that the session can still undo. The caller must hold
// view.mu.
func (w *writer) restorable(id tiers.SessionID) iter.Seq[*crdt.Record] {
	return func(yield func(*crdt.Record) bool) {
		for path := range w.suspended[id] {
			if r := w.t.view.records.Of(path, int64(id)); w.canRestore(r) && !yield(r) {
				return
			}
		}
	}
}

// canRestore reports whether r, which may be nil, is a provisional deletion whose session has not
// ended.
func (w *writer) canRestore(r *crdt.Record) bool {
	return r != nil && suspended(r) && !w.t.sessionEnded(r.Session)
}

// end closes a session on this member and returns tombstones for the ephemeral znodes that this
// member is responsible for. Those of other members are left for them to delete, but are hidden if
// a quorum has ended the session. The caller must hold view.mu.
func (w *writer) end(id tiers.SessionID, now time.Time) (rs []*crdt.Record) {
	if id == 0 {
		return nil
	}
	e := ended{at: now}
	if s := w.sessions[id]; s != nil {
		e.attached = s.attached
	}
	over := w.t.sessionEnded(int64(id))
	for _, old := range w.t.view.ephemerals(int64(id)) {
		if old.Host == w.t.origin {
			rs = append(rs, w.endRecord(old, now))
		} else if over && !w.t.view.hidden[old.Host][old.Session] {
			w.t.setHidden(old.Host, old.Session, true)
		}
	}
	if w.sessions[id] != nil || len(rs) > 0 {
		w.ended[id] = e
	}
	delete(w.sessions, id)
	delete(w.moved, id)
	return rs
}

// resolveSession handles session ownership after a remote record r has replaced old, which may be
// nil. It returns a record to write in response, or nil. Depending on the state of r's session, it:
//   - takes over a znode that a locally attached session left on another member;
//   - deletes a znode of a session that ended here;
//   - restores a znode that another member deleted because it considered this member dead; or
//   - records that the session has moved to another member.
//
// The caller must hold view.mu and commit the returned record.
func (w *writer) resolveSession(old, r *crdt.Record, now time.Time) *crdt.Record {
	if r.Session == 0 {
		return nil
	}
	w.trackSuspended(r)
	id := tiers.SessionID(r.Session)
	s := w.sessions[id]
	_, hasMoved := w.moved[id]
	if hasMoved {
		w.movedOwners[id] = struct{}{}
	}
	switch {
	case s == nil && w.t.decidedLive(id):
		return nil // only the quorum may end this session
	case s == nil && !hasMoved && !r.Deleted && r.Host == w.t.origin:
		// The ephemeral record says that its session is attached to this member, but it is not, so
		// delete the znode. Either the znode was updated just as the session ended, or the record
		// arrived after this member had forgotten the ended session.
		return w.endRecord(r, now)
	case r.Origin == w.origin:
		return nil
	case s == nil:
		e, over := w.ended[id]
		switch {
		case !over || r.Deleted || r.Host == w.t.origin:
		case r.Attached <= e.attached:
			x := w.endRecord(r, now)
			x.Epoch = max(x.Epoch, e.attached)
			x.Clock = max(x.Clock, x.Epoch)
			// Record in the tombstone that the session was last attached to this member, so that
			// the member that had it before learns that it moved.
			x.Host, x.Attached = w.t.origin, e.attached
			return x
		default: // the session was attached elsewhere after it ended here
			delete(w.ended, id)
		}
		return nil
	}
	later := r.Attached > s.attached || (r.Attached == s.attached && r.Host.Compare(w.t.origin) > 0)
	switch life := w.t.life(id); {
	case r.Deleted && life == LifeEnded:
		// Accept the znode's deletion: a quorum has ended its session, which is about to be closed
		// on this member too.
	case suspended(r) && w.t.attachedHere(id):
		// During a partition, another member deleted this ephemeral znode on the assumption that
		// its session had expired. The client is still connected here, so restore the znode.
		s.attached = w.attach(id, now)
		return w.claim(r, s, now)
	case life == LifeHere && w.t.cfg.Register.Decides() &&
		(later && r.Host != w.t.origin || suspended(r)):
		// The quorum says that the session is attached here, but another member claimed it during a
		// partition. Both may briefly consider it theirs, so let reclaimContested take its znodes
		// back later instead of doing so immediately.
		w.contested[id] = struct{}{}
	case later && r.Host != w.t.origin:
		delete(w.sessions, id)
		w.moved[id], w.movedOwners[id] = now, struct{}{}
	case r.Deleted && old != nil && !old.Deleted && old.Session == r.Session &&
		old.Host == w.t.origin:
		// Another member deleted the ephemeral znode because it considered this member permanently
		// dead. The session is still attached here, so restore the znode.
		s.attached = w.attach(id, now)
		return w.claim(old, s, now)
	case !r.Deleted && r.Host != w.t.origin:
		return w.claim(r, s, now)
	}
	return nil
}

// repair returns a corrected version of the remote record r if its writer, because of a partition,
// was missing information that this member has. It returns nil if no correction is needed. There
// are seven cases:
//   - r supersedes a deletion that it does not account for (see repeatDeletion);
//   - r reaps a parent without keeping its content (see lacksContent);
//   - r reaps an outdated state of a znode, or repeats an earlier deletion (see restoreChange);
//   - r expires an outdated state of an ephemeral znode (see repairExpiry);
//   - r would overwrite a more recent change to the data, or to the ACL (see missesACL);
//   - r would lower the znode's visible modification clock; or
//   - r revives a znode that this member had deleted, which is one more child list change.
//
// old is the record that r replaced, or nil, and before is the modification clock that clients saw
// until r was merged. The caller must hold view.mu and commit the returned record.
func (w *writer) repair(old, r *crdt.Record, before uint64, now time.Time) *crdt.Record {
	if x := w.repeatDeletion(old, r, now); x != nil {
		return x
	}
	switch {
	case w.lacksContent(old, r):
		return w.completeReaping(old, r, now)
	case isDeletion(r):
		return w.restoreChange(old, r, now)
	case !mayBeVisible(r):
		return w.repairExpiry(old, r, now)
	}
	return w.repairZnode(old, r, before, now)
}

// repairZnode implements the last three cases of repair, for a record r that may be visible.
func (w *writer) repairZnode(old, r *crdt.Record, before uint64, now time.Time) *crdt.Record {
	if !r.Whole || w.t.sessionEnded(r.Session) {
		return nil
	}
	falls := !r.Deleted && w.t.view.changed(r.Path) < before
	back := !r.Deleted && r.Session != 0 && r.ListChange == 0 && old != nil && old.Deleted &&
		old.Origin.Name == w.t.cfg.Name
	from := r
	if old != nil && old.Whole && (!old.Deleted || suspended(old)) && old.Changed > r.Changed {
		from = old
	}
	losesACL := from == r && missesACL(old, r)
	if !falls && !back && !losesACL && from == r {
		return nil
	}
	x := w.replace(r, now)
	x.Deleted = r.Deleted
	x.Data, x.Ctime, x.Mtime, x.Version = from.Data, from.Ctime, from.Mtime, from.Version
	x.Created, x.Changed = from.Created, from.Changed
	x.Container, x.TTL, x.ACL, x.Aversion = from.Container, from.TTL, from.ACL, from.Aversion
	if losesACL {
		x.ACL, x.Aversion = old.ACL, old.Aversion
	}
	if falls && from == r {
		w.raiseClocks(x, before+256)
	}
	x.Clock = max(x.Clock, x.Created, x.Changed)
	if back {
		x.ListChange = 1
	}
	return x
}

// expire performs periodic session cleanup. If Config.Expire is set, it ends the local sessions
// that have timed out. It also deletes the znodes that moved sessions left here and that no member
// has taken over. It runs every hostsInterval, so it must not visit the sessions that are only
// remembered; see forgetSessions. The caller must hold view.mu and commit the returned records.
func (w *writer) expire(now time.Time) (rs []*crdt.Record) {
	if w.t.cfg.Expire {
		for id, s := range w.sessions {
			if now.Sub(s.touched) > s.timeout {
				rs = append(rs, w.end(id, now)...)
			}
		}
	}
	for id := range w.movedOwners {
		at, hasMoved := w.moved[id]
		hostsZnodes := w.t.view.hosted[w.t.origin][int64(id)] > 0
		if !hasMoved || !hostsZnodes && w.timeoutOf(id) == 0 {
			delete(w.movedOwners, id)
			continue
		}
		if w.hasReturned(id, at) {
			rs = append(rs, w.touch(id, now)...)
			continue
		}
		if !hostsZnodes {
			continue
		}
		if life := w.t.life(id); life == LifeLive || life == LifeHere {
			continue // the session's new host will take over its znodes
		}
		for _, r := range w.t.view.ephemerals(int64(id)) {
			if r.Host == w.t.origin && now.Sub(at) > time.Duration(r.Timeout)*time.Millisecond {
				rs = append(rs, w.endRecord(r, now))
			}
		}
	}
	return append(rs, w.reclaimContested(now)...)
}

// hasReturned reports whether the client of a session that moved away at the given time has since
// been active on this member.
func (w *writer) hasReturned(id tiers.SessionID, moved time.Time) bool {
	r := w.t.cfg.Register
	return r != nil && r.Heard(id).Sub(moved) >= moveGracePeriod
}

// forgetSessions discards the ended and moved sessions whose retention is over, and stops tracking
// the provisional deletions that can no longer be undone. The caller must hold view.mu.
func (w *writer) forgetSessions(now time.Time) {
	w.ended = sweep(w.ended, func(_ tiers.SessionID, e ended) bool {
		return now.Sub(e.at) > endedRetention
	})
	w.moved = sweep(w.moved, func(id tiers.SessionID, at time.Time) bool {
		return now.Sub(at) > endedRetention && w.t.view.hosted[w.t.origin][int64(id)] == 0 &&
			!w.hasReturned(id, at)
	})
	w.suspended = sweep(w.suspended, func(id tiers.SessionID, paths map[string]struct{}) bool {
		maps.DeleteFunc(paths, func(path string, _ struct{}) bool {
			return !w.canRestore(w.t.view.records.Of(path, int64(id)))
		})
		return len(paths) == 0
	})
}

// sweep deletes the obsolete entries of m. It returns m, or a copy if most entries were deleted,
// because a Go map never releases the memory of deleted entries.
func sweep[K comparable, V any](m map[K]V, obsolete func(K, V) bool) map[K]V {
	before := len(m)
	maps.DeleteFunc(m, obsolete)
	if len(m) < before/2 {
		return maps.Collect(maps.All(m))
	}
	return m
}
