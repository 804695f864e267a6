package strong

import (
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// SessionState is what the replicated tree knows of a session.
type SessionState uint8

const (
	// Never opened in this tier, as far as this member has applied.
	SessionUnknown SessionState = iota
	SessionLive
	SessionEnded // for ever
)

// Lookup tells what this member's tree knows of a session; for the latest word, Sync first.
func (t *Tier) Lookup(id tiers.SessionID) (Session, SessionState) {
	info, status := t.tree.Session(id)
	s := sessionOf(&info)
	s.ID = id
	switch status {
	case tree.SessionLive:
		return s, SessionLive
	case tree.SessionEnded:
		s.Closed = t.tree.RecentlyClosed(id)
		return s, SessionEnded
	}
	return s, SessionUnknown
}

// OnSessionEnd calls f at the end of each session of the replicated tree, from the goroutine that
// applies: it must not block.
func (t *Tier) OnSessionEnd(f func(tiers.SessionID)) {
	t.observers.mu.Lock()
	t.observers.onEnd = append(t.observers.onEnd, f)
	t.observers.mu.Unlock()
}

// OnSessionMove calls f when a session is opened in this tier or attached to another member, from
// the goroutine that applies: it must not block.
func (t *Tier) OnSessionMove(f func(Session)) {
	t.observers.mu.Lock()
	t.observers.onMove = append(t.observers.onMove, f)
	t.observers.mu.Unlock()
}

// Touch notes that the session was heard of; it travels with the next batch of heartbeats.
func (t *Tier) Touch(id tiers.SessionID) { t.heartbeats.touch(id) }

// Renewed returns the latest heartbeat of a session hosted here that the leader and a majority of
// the voters have acknowledged: the cluster will not expire the session before Renewed plus its
// timeout. Zero when there is none yet.
func (t *Tier) Renewed(id tiers.SessionID) time.Time { return t.heartbeats.times.lastRenewed(id) }

// EachSession calls f with the live sessions of the replicated tree as this member has applied it,
// and when this member last heard of each: of those hosted elsewhere that is a fraction of a second
// behind, and at a member without a vote it may be long ago. f runs under the tree's lock: it must
// be quick and not call the tier.
func (t *Tier) EachSession(f func(s Session, heard time.Time)) {
	t.tree.EachSession(func(s tree.SessionInfo) bool {
		f(sessionOf(&s), t.heartbeats.times.lastSeen(s.ID))
		return true
	})
}
