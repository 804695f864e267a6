package strong

import (
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// sessionTimes tracks the heartbeat and renewal times of sessions. It is safe for concurrent use.
type sessionTimes struct {
	// mu guards all following fields. It is acquired after the tree's lock, so its holder must not
	// call the tree.
	mu sync.Mutex
	// queued holds the heartbeats that local clients have sent since the last batch.
	queued map[tiers.SessionID]time.Time
	// renewed holds, for each locally attached session, the latest heartbeat that a quorum has
	// acknowledged.
	renewed map[tiers.SessionID]time.Time
	// seen holds the latest known heartbeat of each session, wherever it is attached.
	seen map[tiers.SessionID]time.Time
	// expiring holds the sessions that this member has decided to expire. The value is the last
	// term in which the expiry entry can be in the log, or a special value while that entry is
	// being proposed.
	expiring map[tiers.SessionID]uint64
	// terminating holds the live sessions that an administrator has ended; see
	// session_terminate.go.
	terminating map[tiers.SessionID]bool
	// since is when this member started or last learned of a new set of voters; see configured. It
	// may have missed earlier heartbeats, so every session counts as seen at that time.
	since time.Time
	// ticked is the last time at which this process was known to be running, or zero before the
	// first check; see excludePause.
	ticked time.Time
	// voterSet is the hash of the latest known set of voters, or 0 if none is known.
	voterSet uint64
	// previousSet is the value of voterSet before its last change, and changeTerm the term of the
	// log entry that made that change.
	previousSet, changeTerm uint64
	// suspended makes the leader reject all renewals; see leaseGate.
	suspended bool
}

func newSessionTimes() *sessionTimes {
	return &sessionTimes{
		queued:      make(map[tiers.SessionID]time.Time),
		renewed:     make(map[tiers.SessionID]time.Time),
		seen:        make(map[tiers.SessionID]time.Time),
		expiring:    make(map[tiers.SessionID]uint64),
		terminating: make(map[tiers.SessionID]bool),
		since:       time.Now(),
	}
}

// heartbeat is the entry for one session in a batch of heartbeats.
type heartbeat struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  tiers.SessionID
	Age      int64 // milliseconds, rounded down so that a session never expires early
}

const undecided = math.MaxUint64

// enqueue queues a heartbeat from a local client for the next batch. For the session's first
// heartbeat in that batch, it returns the time since the session's last renewal. Otherwise it
// returns zero.
func (s *sessionTimes) enqueue(id tiers.SessionID, at time.Time) (unrenewed time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, queued := s.queued[id]; !queued {
		unrenewed = at.Sub(s.renewed[id])
	}
	s.queued[id] = at
	return unrenewed
}

// observe records that some member received a heartbeat for the session at the given time.
func (s *sessionTimes) observe(id tiers.SessionID, at time.Time) {
	s.mu.Lock()
	if at.After(s.seen[id]) {
		s.seen[id] = at
	}
	s.mu.Unlock()
}

// observeBatch records a batch of heartbeats. term is the current term on the leader and 0 on other
// members. It returns the sessions that this member refuses to renew, because they are terminating,
// or because it leads and has decided to expire them or has suspended renewals.
func (s *sessionTimes) observeBatch(
	batch []heartbeat, now time.Time, term uint64,
) (refused []tiers.SessionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range batch {
		last, expiring := s.expiring[x.Session]
		if s.terminating[x.Session] || expiring && last >= term && term > 0 {
			refused = append(refused, x.Session)
			continue
		}
		if s.suspended && term > 0 {
			refused = append(refused, x.Session) // still recorded below, so it does not expire
		}
		at := now.Add(-time.Duration(x.Age) * time.Millisecond)
		if at.After(s.seen[x.Session]) {
			s.seen[x.Session] = at
		}
	}
	return refused
}

// suspendRenewals sets whether this member refuses all renewals while it leads.
func (s *sessionTimes) suspendRenewals(suspended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspended = suspended
}

// markTerminating makes this member refuse the session's heartbeats until it ends.
func (s *sessionTimes) markTerminating(id tiers.SessionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.terminating[id] = true
}

// markExpiring marks a session for expiry, so that the leader no longer renews it. It returns
// false, and does nothing, if the session was seen within its timeout.
func (s *sessionTimes) markExpiring(id tiers.SessionID, timeout time.Duration, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.lastSeenLocked(id)) <= timeout {
		return false
	}
	s.expiring[id] = undecided
	return true
}

// resolveExpiry records the result of proposing that the sessions xs expire. A term of 0 means that
// the entry was applied or never appended, so their renewals need no longer be refused. Otherwise
// the entry may still commit, and renewals stay blocked through the given term.
func (s *sessionTimes) resolveExpiry(xs []tree.Expiry, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range xs {
		if _, ending := s.expiring[x.Session]; ending && last > 0 {
			s.expiring[x.Session] = last
		} else {
			delete(s.expiring, x.Session)
		}
	}
}

// lastSeen returns the latest time at which this member may have received a heartbeat for the
// session.
func (s *sessionTimes) lastSeen(id tiers.SessionID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastSeenLocked(id)
}

// lastSeenLocked is like lastSeen, but the caller must hold s.mu.
func (s *sessionTimes) lastSeenLocked(id tiers.SessionID) time.Time {
	if at := s.seen[id]; at.After(s.since) {
		return at
	}
	return s.since
}

// excludePause extends every session's timeout by the time for which this process was paused, as
// by SIGSTOP or a virtual machine's migration, because it could receive no heartbeats meanwhile. It
// must be called once per interval, and before any heartbeat time is used to expire a session.
func (s *sessionTimes) excludePause(interval time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, previous := time.Now(), s.ticked
	s.ticked = now
	pause := now.Sub(previous) - interval
	if previous.IsZero() || pause < interval {
		return
	}
	extend := func(at time.Time) time.Time { return at.Add(min(pause, now.Sub(at))) }
	s.since = extend(s.since)
	for id, at := range s.seen {
		s.seen[id] = extend(at)
	}
}

// start records the Raft configuration at startup, unless a later one has already been recorded.
func (s *sessionTimes) start(c raft.Configuration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.voterSet == 0 {
		s.voterSet = voterSetHash(votersOf(c))
	}
}

// configured must be called with every Raft configuration and the term of its log entry, in log
// order, before Raft uses it. The term is 0 for the configuration of a snapshot. If the voters
// changed, it restarts the timeout of every session.
//
// This prevents early expiry. After two membership changes, a quorum may contain no voter that
// recorded a session's last renewal. Its leader has, however, seen the second change, which
// happened after that renewal.
//
// A change that only undoes the previous one restarts nothing, or no session could expire while a
// spare voter keeps restarting. All renewals since the last restart were then counted against two
// sets that differ by one voter, whose quorums intersect. That holds only if this member has seen
// every set in use, so there are two exceptions:
//
//   - The two changes have different terms. A leader between them may have renewed sessions under
//     an uncommitted configuration that never reached this member.
//   - A snapshot can hide any number of changes, so it always restarts the timeouts.
func (s *sessionTimes) configured(term uint64, c raft.Configuration) {
	set, inSnapshot := voterSetHash(votersOf(c)), term == 0
	s.mu.Lock()
	defer s.mu.Unlock()
	if set == s.voterSet && !inSnapshot {
		return
	}
	undoes := set == s.previousSet && term == s.changeTerm && !inSnapshot
	if !undoes {
		s.since = time.Now()
	}
	s.previousSet, s.voterSet, s.changeTerm = s.voterSet, set, term
}

// truncated must be called when Raft discards uncommitted entries. They may include the latest
// configuration, so the next one counts as a change.
func (s *sessionTimes) truncated() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.voterSet, s.previousSet = 0, 0
}

// forget deletes all records of a session that has ended.
func (s *sessionTimes) forget(id tiers.SessionID) {
	s.mu.Lock()
	delete(s.queued, id)
	delete(s.renewed, id)
	delete(s.seen, id)
	delete(s.expiring, id)
	delete(s.terminating, id)
	s.mu.Unlock()
}

// takeQueued removes and returns the queued heartbeats, omitting sessions that are not attached to
// this member according to the callback. The callback runs without s.mu held.
func (s *sessionTimes) takeQueued(hosted func(tiers.SessionID) bool) map[tiers.SessionID]time.Time {
	s.mu.Lock()
	batch := s.queued
	s.queued = make(map[tiers.SessionID]time.Time, len(batch))
	s.mu.Unlock()
	for id := range batch {
		if !hosted(id) {
			delete(batch, id)
		}
	}
	return batch
}

// putBack requeues a batch of heartbeats that was not acknowledged. It keeps any newer heartbeat
// that is already queued.
func (s *sessionTimes) putBack(batch map[tiers.SessionID]time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, at := range batch {
		if at.After(s.queued[id]) && at.After(s.renewed[id]) {
			s.queued[id] = at
		}
	}
}

// renew records that a quorum has acknowledged a batch of heartbeats.
func (s *sessionTimes) renew(batch map[tiers.SessionID]time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, at := range batch {
		if at.After(s.renewed[id]) {
			s.renewed[id] = at
		}
	}
}

// lastRenewed returns the latest acknowledged heartbeat of a locally attached session, or zero if
// there is none.
func (s *sessionTimes) lastRenewed(id tiers.SessionID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.renewed[id]
}
