package clustertest

import (
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Starver is a session table that can block the goroutine that sends a session's heartbeats and
// cancels its context, as a process at its CPU limit does. The cluster meanwhile keeps the session,
// so no event reports the end of its lease.
type Starver struct {
	tiers.SafeSessions
	until  atomic.Pointer[time.Time] // the lease deadline while starved; otherwise nil
	resume chan struct{}
}

// Starvable wraps the node's session table in a [Starver]. The node must not have a session yet.
func (n *Node) Starvable() *Starver {
	s := &Starver{SafeSessions: n.Table, resume: make(chan struct{})}
	n.Table = s
	return s
}

// Starve blocks the next heartbeat until Resume is called, and ends the lease at the given time.
func (s *Starver) Starve(until time.Time) { s.until.Store(&until) }

// Resume ends the starvation. It must be called once.
func (s *Starver) Resume() {
	s.until.Store(nil)
	close(s.resume)
}

// Touch implements tiers.Sessions.
func (s *Starver) Touch(id tiers.SessionID) {
	s.SafeSessions.Touch(id)
	for s.until.Load() != nil {
		select {
		case <-s.resume:
		case <-time.After(time.Second):
			s.SafeSessions.Touch(id)
		}
	}
}

// SafeUntil implements tiers.SafeSessions.
func (s *Starver) SafeUntil(id tiers.SessionID) time.Time {
	if until := s.until.Load(); until != nil {
		return *until
	}
	return s.SafeSessions.SafeUntil(id)
}
