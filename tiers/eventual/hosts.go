package eventual

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

// Life says whether a session is alive and where it is attached, as decided by a quorum; see
// [Register].
type Life uint8

const (
	LifeUnknown Life = iota // the session has never been listed in the Register
	LifeLive                // the session is alive and attached to another member
	LifeHere                // the session is alive and attached to this incarnation of this member
	LifeEnded               // the session has ended permanently
)

// Register is the authority on which sessions are alive. Its decisions are made by a quorum. Its
// methods may be called at any time, and must not block or call the Tier.
type Register interface {
	// Life returns the state of the session as currently known to this member.
	Life(id tiers.SessionID) Life
	// Closed reports whether the session is known to have been closed by its client, as opposed to
	// having expired.
	Closed(id tiers.SessionID) bool
	// Heard returns the time of the last activity from the session's client on this member, or zero
	// if the client is not connected to this member.
	Heard(id tiers.SessionID) time.Time
	// Decides reports whether this member is in contact with a quorum.
	Decides() bool
	// List asks the quorum to start tracking a session that it does not know, so that the session
	// expires if it receives no heartbeats. The tier repeats the call until Life knows the session.
	List(id tiers.SessionID, timeout time.Duration)
}

const (
	// hostsInterval is the interval between checks for ephemeral znodes whose session is attached
	// to an unreachable member.
	hostsInterval = 200 * time.Millisecond
	// scanCostPerSession spaces out the checks of an unreachable member's sessions: the next check
	// waits this long for each session. That keeps the checks to a small fraction of a CPU core,
	// however many sessions there are.
	scanCostPerSession = 20 * time.Microsecond
	// rankDelay staggers cleanup work that any member could do. Each member waits rankDelay times
	// its rank, which is its position by name among the live members, so that normally only the
	// first does the work.
	rankDelay = 2 * time.Second
	// tombstoneAfter is how long after their session timeout the ephemeral znodes of an unreachable
	// member, which are already hidden from clients, are deleted. maxTombstonesPerScan is the
	// approximate limit on such deletions in one periodic check. Both apply only if Config.Register
	// is nil.
	tombstoneAfter       = time.Minute
	maxTombstonesPerScan = 1000
)

// watchHosts periodically updates the staleness that reads report, and checks for ephemeral znodes
// whose session is attached to an unreachable member.
func (t *Tier) watchHosts(ctx context.Context) {
	for now := range align.Ticks(ctx, hostsInterval) {
		t.replicator.mu.Lock()
		t.replicator.updateStaleness()
		t.replicator.mu.Unlock()
		t.Resyncing()
		t.checkAbsentHosts(now)
	}
}

// membership is an immutable snapshot of the gossip membership.
type membership struct {
	changes uint64 // the value of gossip.changes when the snapshot was taken
	byName  map[string]Member
	self    crdt.Origin
	started time.Time
	absent  string // the name of a member that is not alive, if any
	// majority is set if most members that have not left are alive, or half including the first by
	// name.
	majority bool
	rank     int // this member's position, by name, among the live members
}

// membership returns the current membership snapshot, rebuilding it if gossip has reported a
// change.
func (t *Tier) membership() *membership {
	changes := t.gossip.changes.Load()
	if h := t.seen.Load(); h != nil && h.changes == changes {
		return h
	}
	h := &membership{changes: changes, byName: make(map[string]Member), self: t.origin,
		started: t.started}
	all, alive, firstAlive := 0, 0, false
	for _, m := range t.gossip.members() { // sorted by name
		h.byName[m.Name] = m
		if m.State != Alive {
			h.absent = m.Name
		}
		if m.State != Left {
			all++
			if all == 1 {
				firstAlive = m.State == Alive
			}
			if m.State == Alive {
				alive++
				if m.Name < t.cfg.Name {
					h.rank++
				}
			}
		}
	}
	h.majority = 2*alive > all || 2*alive == all && firstAlive
	t.seen.Store(h)
	return h
}

// absentFor returns how long the given incarnation of a member has been unreachable, or 0 if it is
// alive.
func (h *membership) absentFor(host crdt.Origin, now time.Time) time.Duration {
	if host == h.self {
		return 0
	}
	m, known := h.byName[host.Name]
	since := h.started // if the host has never been seen, count from this member's start
	switch {
	case host.Name == h.self.Name:
	case !known, m.LastAlive.IsZero():
	case m.State == Alive && m.Incarnation == host.Incarnation:
		return 0
	case m.State == Alive:
		since = m.Since // the host has restarted with a new incarnation
	default:
		since = m.LastAlive
	}
	return max(now.Sub(since), 1)
}

// checkAbsentHosts hides, restores or deletes the ephemeral znodes whose host, the member to which
// their session is attached, is unreachable.
//
// If a quorum tracks sessions (Config.Register), the znodes stay visible until it ends their
// session. The quorum may not know a session, because the host had no quorum. It is asked to track
// such a session once the host has been absent for the session timeout.
//
// Without a Register, a member that can reach a majority hides the znodes after that timeout, until
// the host returns.
func (t *Tier) checkAbsentHosts(now time.Time) {
	h := t.membership()
	v := t.view
	v.mu.Lock()

	var wrote []*crdt.Record
	list := make(map[int64]time.Duration)
	for host, sessions := range v.hosted {
		away := h.absentFor(host, now)
		if away == 0 && len(v.hidden[host]) == 0 ||
			t.cfg.Register == nil && away > 0 && away < tombstoneAfter &&
				len(v.hidden[host]) == len(sessions) {
			continue
		}
		if away > 0 {
			if now.Before(v.due[host]) {
				continue
			}
			v.due[host] = now.Add(time.Duration(len(sessions)) * scanCostPerSession)
		}

		for session := range sessions {
			if t.cfg.Register == nil {
				if len(wrote) < maxTombstonesPerScan {
					wrote = append(wrote, t.checkAbsentSession(host, session, away, h, now)...)
				}
				continue
			}
			rs, timeout := t.applyRegisterState(host, session, away, h.rank, now)
			wrote = append(wrote, rs...)
			if timeout > 0 {
				list[session] = timeout
			}
		}
	}

	wrote = append(wrote, t.writer.expire(now)...)
	wrote = append(wrote, t.writer.publishListChanges(h.rank, now)...)
	wrote = append(wrote, t.writer.repeatTombstones(now)...)
	t.commitAndPublish(wrote)
	v.mu.Unlock()

	for session, timeout := range list {
		t.cfg.Register.List(tiers.SessionID(session), timeout)
	}
}

// applyRegisterState applies the quorum's decision about a session to the ephemeral znodes that it
// has on an unreachable member. If the session has ended, it hides the znodes and returns
// tombstones for them. If the quorum must be asked to track the session, it returns the session's
// timeout. Members take turns (see rankDelay), so that normally only one does either. The caller
// must hold view.mu.
func (t *Tier) applyRegisterState(
	host crdt.Origin, session int64, away time.Duration, rank int, now time.Time,
) (wrote []*crdt.Record, list time.Duration) {
	v, id := t.view, tiers.SessionID(session)
	life := t.cfg.Register.Life(id)
	if hide := life == LifeEnded; hide != v.hidden[host][session] {
		t.setHidden(host, session, hide)
		t.log.Debug("hid or revealed a session's ephemeral znodes because its liveness changed",
			"member", host.Name, "session", id, "shown", !hide, "away", away)
	}
	switch turn := time.Duration(rank) * rankDelay; {
	case away == 0:
	case life == LifeEnded && away > turn:
		wrote = t.tombstonesOn(host, session, now)
	case life == LifeUnknown && t.cfg.Register.Decides():
		if timeout := v.timeoutOf(session); away > timeout+turn {
			list = timeout
		}
	}
	return wrote, list
}

// setHidden hides from clients, or shows again, the ephemeral znodes that a session has on the
// given member, and fires the resulting watch events. The caller must hold view.mu.
func (t *Tier) setHidden(host crdt.Origin, session int64, hide bool) {
	v := t.view
	v.hide(host, session, hide)
	for _, r := range v.ephemerals(session) {
		if r.Host == host {
			v.refresh(r.Path)
		}
	}
	v.fire()
}

// hideEnded hides the ephemeral znodes of all sessions that a quorum has ended, for example while
// this member was stopped.
func (t *Tier) hideEnded() {
	v := t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	for host, sessions := range v.hosted {
		for session := range sessions {
			if t.sessionEnded(session) {
				t.setHidden(host, session, true)
			}
		}
	}
}

// life returns the quorum's decision on whether the session is alive, or LifeUnknown if
// Config.Register is nil.
func (t *Tier) life(id tiers.SessionID) Life {
	if id == 0 || t.cfg.Register == nil {
		return LifeUnknown
	}
	return t.cfg.Register.Life(id)
}

// decidedLive reports whether a reachable quorum tracks the session as alive. If so, only the
// quorum may expire it.
func (t *Tier) decidedLive(id tiers.SessionID) bool {
	life := t.life(id)
	return (life == LifeLive || life == LifeHere) && t.cfg.Register.Decides()
}

// attachedHere reports whether the session's client is connected to this member.
func (t *Tier) attachedHere(id tiers.SessionID) bool {
	return t.cfg.Register != nil && !t.cfg.Register.Heard(id).IsZero()
}

// sessionEnded reports whether a quorum has decided that the session has ended; see [Register].
func (t *Tier) sessionEnded(session int64) bool {
	return t.life(tiers.SessionID(session)) == LifeEnded
}

// hideIfEnded is called before a record is merged. It ensures that a record of an ended session
// never becomes visible. The caller must hold view.mu.
func (t *Tier) hideIfEnded(r *crdt.Record) {
	switch v := t.view; {
	case r.Deleted || !t.sessionEnded(r.Session) || v.isHidden(r):
	case v.hosted[r.Host][r.Session] > 0: // later checks skip a session that is marked as hidden
		t.setHidden(r.Host, r.Session, true)
	default:
		v.hide(r.Host, r.Session, true)
	}
}

// hideEndedAt hides the ephemeral znode at path if its session has ended, so that it does not cause
// a create to fail. The caller must hold view.mu.
func (t *Tier) hideEndedAt(path string) {
	z := t.view.znodes[path]
	if z != nil && z.record != nil && t.sessionEnded(z.record.Session) {
		t.setHidden(z.record.Host, z.record.Session, true)
	}
}

// checkAbsentSession hides or shows the ephemeral znodes that a session has on an unreachable
// member. It is used when no quorum tracks sessions (Config.Register is nil).
//
// It returns tombstones for hidden znodes that are unlikely to be reclaimed: those from this
// member's previous runs, and those of a member that has been absent for a long time. Deleting them
// saves newly started members from waiting for that member again. If it does return, it rewrites
// its records. The caller must hold view.mu.
func (t *Tier) checkAbsentSession(
	host crdt.Origin, session int64, away time.Duration, h *membership, now time.Time,
) []*crdt.Record {
	v := t.view
	hidden := v.hidden[host][session]
	timeout := v.timeoutOf(session)
	if hide := away > 0 && (hidden || away > timeout && h.majority); hide != hidden {
		t.setHidden(host, session, hide)
		t.log.Debug("hid or revealed a session's ephemeral znodes because its liveness changed",
			"member", host.Name, "session", tiers.SessionID(session), "shown", !hide, "away", away)
		hidden = hide
	}
	turn := tombstoneAfter + time.Duration(h.rank)*rankDelay
	if !hidden || host.Name != t.cfg.Name && (away < timeout+turn || !h.majority) {
		return nil
	}
	return t.tombstonesOn(host, session, now)
}

// tombstonesOn returns tombstones for the ephemeral znodes that a session has on the given member.
// The caller must hold view.mu.
func (t *Tier) tombstonesOn(host crdt.Origin, session int64, now time.Time) (wrote []*crdt.Record) {
	for _, r := range t.view.ephemerals(session) {
		if r.Host == host {
			wrote = append(wrote, t.writer.tombstone(r, now))
		}
	}
	return wrote
}

// timeoutOf returns a session's timeout, or 0 if it has no ephemeral znodes. The caller must hold
// v.mu.
func (v *view) timeoutOf(session int64) time.Duration {
	for path := range v.owned.by(session) {
		// All records of a session have the same timeout.
		return time.Duration(v.records.Of(path, session).Timeout) * time.Millisecond
	}
	return 0
}
