package strong

import (
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// sessionTimes tracks when sessions were heard of. Its methods may be called concurrently.
type sessionTimes struct {
	// mu comes after the tree's lock: while it is held the tree must not be called.
	mu sync.Mutex
	// fresh has the heartbeats that came here since the last batch. Guarded by mu.
	queued map[tiers.SessionID]time.Time
	// renewed is the latest heartbeat of a session hosted here that a majority has acknowledged.
	// Guarded by mu.
	renewed map[tiers.SessionID]time.Time
	// heard is, at every member, the latest heartbeat that it was told of. Guarded by mu.
	seen map[tiers.SessionID]time.Time
	// ending are the sessions that this member has decided to expire, and the last term in which
	// that entry may be: undecided while it is on its way. Guarded by mu.
	expiring map[tiers.SessionID]uint64
	// since is when this member began to hear, or the voters changed: every session may have been
	// heard then. Guarded by mu.
	since time.Time
	// electorate stands for the voters that this member has learnt of last; 0: of none yet. Guarded
	// by mu.
	voterSet uint64
	// suspended makes the leader refuse all renewals; see leaseGate. Guarded by mu.
	suspended bool
}

func newSessionTimes() *sessionTimes {
	return &sessionTimes{
		queued:   make(map[tiers.SessionID]time.Time),
		renewed:  make(map[tiers.SessionID]time.Time),
		seen:     make(map[tiers.SessionID]time.Time),
		expiring: make(map[tiers.SessionID]uint64),
		since:    time.Now(),
	}
}

// heartbeat is one session's line in a batch.
type heartbeat struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  tiers.SessionID
	Age      int64 // milliseconds, rounded down: as heardReply's
}

const undecided = math.MaxUint64

// note notes a heartbeat that came here, for the next batch. For the session's first heartbeat in
// that batch it returns the age of the latest renewal, and otherwise zero.
func (s *sessionTimes) enqueue(id tiers.SessionID, at time.Time) (unrenewed time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, queued := s.queued[id]; !queued {
		unrenewed = at.Sub(s.renewed[id])
	}
	s.queued[id] = at
	return unrenewed
}

// hear notes that a session was heard of somewhere at that time.
func (s *sessionTimes) observe(id tiers.SessionID, at time.Time) {
	s.mu.Lock()
	if at.After(s.seen[id]) {
		s.seen[id] = at
	}
	s.mu.Unlock()
}

// hearAll notes a batch, at the leader of a term or, with term 0, elsewhere. It returns the
// sessions that are not renewed by it, because this leader has decided to expire them or has
// suspended renewals.
func (s *sessionTimes) observeBatch(
	batch []heartbeat, now time.Time, term uint64,
) (refused []tiers.SessionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range batch {
		if last, ending := s.expiring[x.Session]; ending && last >= term && term > 0 {
			refused = append(refused, x.Session)
			continue
		}
		if s.suspended && term > 0 {
			refused = append(refused, x.Session) // It still counts as heard, so it does not expire.
		}
		if at := now.Add(-time.Duration(x.Age) * time.Millisecond); at.After(s.seen[x.Session]) {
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

// condemn decides to expire a session, unless it was heard within its timeout.
func (s *sessionTimes) markExpiring(id tiers.SessionID, timeout time.Duration, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.lastSeenLocked(id)) <= timeout {
		return false
	}
	s.expiring[id] = undecided
	return true
}

// decided notes that the entry of these expiries was applied or is dropped, but for one that may be
// in the log, of the term last or an earlier one; 0: there is none.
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

// lastHeard returns the latest moment at which the session may have been heard, as far as this
// member knows.
func (s *sessionTimes) lastSeen(id tiers.SessionID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastSeenLocked(id)
}

// last is lastHeard for callers that hold mu.
func (s *sessionTimes) lastSeenLocked(id tiers.SessionID) time.Time {
	if at := s.seen[id]; at.After(s.since) {
		return at
	}
	return s.since
}

// start notes the configuration with which this member has started, unless it has learnt of a later
// one already.
func (s *sessionTimes) start(c raft.Configuration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.voterSet == 0 {
		s.voterSet = voterSetHash(votersOf(c))
	}
}

// configured notes each configuration before raft goes by it, in the order of the log. By the
// second change after a renewal, a majority of the voters may be none that heard it; but their
// leader has learnt of that change, which was made after the renewal.
func (s *sessionTimes) configured(c raft.Configuration) {
	e := voterSetHash(votersOf(c))
	s.mu.Lock()
	defer s.mu.Unlock()
	if e != s.voterSet {
		s.voterSet, s.since = e, time.Now()
	}
}

// forget drops all that is known of a session that has ended.
func (s *sessionTimes) forget(id tiers.SessionID) {
	s.mu.Lock()
	delete(s.queued, id)
	delete(s.renewed, id)
	delete(s.seen, id)
	delete(s.expiring, id)
	s.mu.Unlock()
}

// takeFresh takes the next batch, but for sessions that are not hosted here. hosted is called
// without the lock.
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

// putBack returns a batch that was not acknowledged, but for sessions heard of since.
func (s *sessionTimes) putBack(batch map[tiers.SessionID]time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, at := range batch {
		if _, again := s.queued[id]; !again {
			s.queued[id] = at
		}
	}
}

// renew notes that a majority has acknowledged a batch.
func (s *sessionTimes) renew(batch map[tiers.SessionID]time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, at := range batch {
		if at.After(s.renewed[id]) {
			s.renewed[id] = at
		}
	}
}

// lastRenewed returns the latest heartbeat of a session hosted here that was acknowledged; zero:
// none.
func (s *sessionTimes) lastRenewed(id tiers.SessionID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.renewed[id]
}
