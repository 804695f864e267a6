package session

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

// ErrNotRenewed is the cause of a session's context being canceled because no quorum acknowledged a
// renewal for nearly the session timeout. The cluster may not have expired the session yet, but
// could at any moment. It matches strata.ErrSessionExpired.
var ErrNotRenewed = fmt.Errorf("%w, or is about to expire: no quorum has confirmed a heartbeat for nearly the session timeout", tiers.ErrSessionExpired)

// Standing describes the state of a session's lease: when it was last renewed and how long it
// remains valid.
type Standing struct {
	// Renewed is the send time of the last renewal that a quorum acknowledged. It is zero while the
	// session has no lease, because it owns nothing that could be granted to another client.
	Renewed time.Time
	// Until is the time at which the session's context will be canceled unless another renewal is
	// acknowledged. It is zero if Renewed is zero.
	Until time.Time
	// Late reports that renewals are overdue: more than a third of the session timeout has passed
	// since Renewed.
	Late bool
	// Ended is the reason why the session ended, or nil while it is alive.
	Ended error
}

// margin returns how long before the earliest possible expiry the session's context is canceled. It
// gives the application time to stop its work.
func (s *Session) margin() time.Duration { return lease.Margin(s.lease.Timeout) }

// Standing returns the current state of the session's lease. If the lease has run out unnoticed,
// for example while the process was stopped or the machine was asleep, Standing ends the session
// immediately.
func (s *Session) Standing() Standing {
	s.standingMu.Lock()
	defer s.standingMu.Unlock()
	s.refreshStanding()
	return s.standing
}

// Observe calls f immediately, whenever Standing.Late changes, and when the session ends. That is
// before its context is canceled, unless a method of the context finds the lease lapsed first.
// Calls do not overlap. f must not block, and must not call Standing, Observe or stop. Once stop
// has returned, f is not called again.
func (s *Session) Observe(f func(Standing)) (stop func()) {
	s.standingMu.Lock()
	defer s.standingMu.Unlock()
	s.refreshStanding()
	f(s.standing)
	if s.standing.Ended != nil {
		return func() {}
	}
	if s.observers == nil {
		s.observers = make(map[int]func(Standing))
	}
	s.lastObserverID++
	n := s.lastObserverID
	s.observers[n] = f
	return func() {
		s.standingMu.Lock()
		delete(s.observers, n)
		s.standingMu.Unlock()
	}
}

// refreshStanding recomputes the lease state, and ends the session if the lease has run out. The
// caller must hold s.standingMu.
func (s *Session) refreshStanding() {
	if s.standing.Ended != nil {
		return
	}
	reported, wasLate := s.sessions.SafeUntil(s.lease.ID), s.standing.Late
	now := lease.Instant{Slept: s.clock.Slept(), Time: time.Now()}
	l := s.holder.Standing(reported, s.locks.Load() > 0, now)
	s.standing = Standing{Renewed: l.Renewed, Until: l.Until, Late: l.Late}
	if l.Until.IsZero() {
		s.until.Store(nil)
	} else {
		s.until.Store(new(l.Until.Add(now.Slept)))
	}

	if l.Lapsed || s.ctx.Err() != nil { // checkLease may have canceled the context
		s.lapsed.Store(true)
		s.finish(ErrNotRenewed)
	} else if l.Late != wasLate {
		s.notifyObservers()
	}
}

// checkLease cancels the session's context if the lease has run out. It takes no lock before the
// last known deadline.
//
// After that deadline, the session table can still have a renewal that keepAlive has not read,
// because it is waiting for a processor. The caller may hold a lock that the table needs, so
// another goroutine reads the table, and the lease counts as lapsed if that takes too long.
func (s *Session) checkLease() {
	if !s.isOverdue() {
		return
	}
	if !s.lapsed.Load() {
		refreshed := make(chan struct{})
		s.Go(func(context.Context) {
			defer close(refreshed)
			s.Standing()
		})
		select {
		case <-refreshed:
			return
		case <-s.ctx.Done():
		case <-time.After(s.margin() / 2):
		}
	}
	if s.isOverdue() {
		s.end(ErrNotRenewed)
	}
}

// isOverdue reports whether the last known deadline of the lease has passed.
func (s *Session) isOverdue() bool {
	until := s.until.Load()
	return until != nil && s.clock.Now().After(*until)
}

// notifyObservers calls each observer with the current lease state. The caller must hold
// s.standingMu.
func (s *Session) notifyObservers() {
	for _, f := range s.observers {
		f(s.standing)
	}
}

// finish ends the session locally. It notifies the observers and then cancels the context.
// Subsequent calls do nothing. The caller must hold s.standingMu.
func (s *Session) finish(cause error) {
	if s.standing.Ended != nil {
		return
	}
	s.standing.Ended = cause
	s.notifyObservers()
	s.observers = nil
	s.end(cause)
}

// terminate ends the session locally, like finish, for callers that do not hold s.standingMu.
func (s *Session) terminate(cause error) {
	s.standingMu.Lock()
	defer s.standingMu.Unlock()
	s.finish(cause)
}
