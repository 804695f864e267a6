// Package session keeps a client session alive with heartbeats, and notifies the application before
// the session can expire.
//
// A session owns ephemeral znodes, such as locks and service registrations, which the cluster
// deletes when the session ends. [Session.Context] is canceled before that can happen, so work that
// depends on a lock should use it. [Session.Standing] and [Session.Observe] give earlier warning
// when renewals are late.
//
// Most applications get a session from the Session or NewSession method of a coord.Node or an
// agent.Agent. To use the recipes in coord/lock and coord/discovery with another tier and session
// table, open one directly:
//
//	s, err := session.Open(ctx, tier, table, 10*time.Second)
//	if err != nil {
//		return err
//	}
//	defer s.Close(ctx)
package session

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/tiers"
)

// Session is a session held by this process. Ephemeral znodes created in it exist until the session
// ends. Its methods are safe for concurrent use.
type Session struct {
	lease    tiers.Lease
	tier     tiers.Tier
	sessions tiers.SafeSessions
	clock    *sleepclock.Clock

	ctx context.Context
	end context.CancelCauseFunc // cancels ctx; called by finish

	standingMu     sync.Mutex             // held while observers are called
	standing       Standing               // guarded by standingMu
	holder         lease.Holder           // guarded by standingMu
	observers      map[int]func(Standing) // guarded by standingMu
	lastObserverID int                    // guarded by standingMu

	locks  atomic.Int32   // number of locks currently held; see Holds
	mu     sync.Mutex     // ensures that Go adds to work before Close waits for it
	closed bool           // guarded by mu
	work   sync.WaitGroup // tracks keepAlive and the goroutines started by Go
}

// Open opens a session in the given session table, for use with t, and sends heartbeats until the
// session is closed. It returns any error from sessions.Open.
func Open(
	ctx context.Context, t tiers.Tier, sessions tiers.SafeSessions, timeout time.Duration,
) (*Session, error) {
	return openOn(ctx, t, sessions, timeout, sleepclock.System())
}

// openOn is like Open, but uses the given clock.
func openOn(
	ctx context.Context, t tiers.Tier, sessions tiers.SafeSessions, timeout time.Duration,
	clock *sleepclock.Clock,
) (*Session, error) {
	s, slept := &Session{tier: t, sessions: sessions, clock: clock}, clock.Slept()
	s.ctx, s.end = context.WithCancelCause(context.Background())
	granted, err := sessions.Open(ctx, timeout, s.terminate)
	if err != nil {
		s.terminate(err)
		return nil, fmt.Errorf("open a session: %w", err)
	}
	s.lease, s.holder = granted, lease.NewHolder(time.Time{}, granted.Timeout, slept)
	s.work.Go(s.keepAlive)
	return s, nil
}

// keepAlive sends heartbeats until the session ends. It cancels the session's context before the
// cluster could expire the session. That deadline is the send time of the last acknowledged renewal
// plus the timeout, less a safety margin, on this process's monotonic clock.
func (s *Session) keepAlive() {
	every := min(s.lease.Timeout/6, s.margin()/2)
	timer := time.NewTimer(every)
	defer timer.Stop()
	now := s.Standing()
	for ; now.Ended == nil; now = s.Standing() {
		s.sessions.Touch(s.lease.ID)
		next := every
		switch {
		case now.Until.IsZero(): // the session has no lease, so it needs heartbeats less often
			next = s.lease.Timeout / 4 // stay below the threshold of Standing.Late
		case now.Late:
			next = every / 4 // poll faster, so that observers learn of a recovery quickly
		}
		if !now.Until.IsZero() {
			next = min(next, time.Until(now.Until))
		}
		timer.Reset(next)
		select {
		case <-timer.C:
		case <-s.ctx.Done():
		}
	}
	if errors.Is(now.Ended, ErrNotRenewed) {
		s.sessions.Detach(s.lease)
	}
}

// ID returns the session's ID.
func (s *Session) ID() tiers.SessionID { return s.lease.ID }

// Timeout returns the session's timeout: the requested one, clamped to the cluster's bounds.
func (s *Session) Timeout() time.Duration { return s.lease.Timeout }

// Tier returns the tier that was passed to [Open], in which the session creates its ephemeral
// znodes.
func (s *Session) Tier() tiers.Tier { return s.tier }

// Context returns a context that is canceled when the session ends, and before any lock that it
// holds could be granted to another client. [context.Cause] returns the reason.
func (s *Session) Context() context.Context { return s.ctx }

// Holds counts one more lock as held by the session until ctx is done. Lock implementations call it
// so that [Keeper.Count] can report the number of held locks.
func (s *Session) Holds(ctx context.Context) {
	s.locks.Add(1)
	context.AfterFunc(ctx, func() { s.locks.Add(-1) })
}

// Go calls f with the session's context in a new goroutine, which Close waits for. After Close, it
// does nothing.
func (s *Session) Go(f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.work.Go(func() { f(s.ctx) })
	}
}

// Close cancels the session's context, waits for the goroutines started by [Session.Go], and then
// closes the session in the cluster, which deletes its ephemeral znodes. If ctx is done first,
// Close returns an error and the session expires after its timeout. Subsequent calls do nothing.
func (s *Session) Close(ctx context.Context) error {
	return s.shutdown(ctx, &tiers.OpError{Op: "session", Err: tiers.ErrClosed}, func() error {
		_, err := s.sessions.Close(ctx, s.lease).Wait(ctx)
		return err
	})
}

// Abandon ends the session locally without closing it in the cluster, where the session and its
// ephemeral znodes remain until the timeout. The session's context is canceled with cause.
// Abandon waits for goroutines like Close. Subsequent calls to Abandon or Close do nothing.
func (s *Session) Abandon(ctx context.Context, cause error) error {
	return s.shutdown(ctx, cause, func() error { return nil })
}

// shutdown cancels the session's context, waits for its goroutines, and then runs the final step
// that the caller supplies. It stops waiting when ctx is done.
func (s *Session) shutdown(ctx context.Context, cause error, last func() error) error {
	s.mu.Lock()
	first := !s.closed
	s.closed = true
	s.mu.Unlock()
	if !first {
		return nil
	}
	done := make(chan error, 1)
	// Run the shutdown in a goroutine, so that the caller can stop waiting when ctx is done. The
	// goroutine outlives the call if an application goroutine or observer does not return.
	go func() {
		s.terminate(cause)
		s.work.Wait()
		if ctx.Err() == nil {
			done <- last()
		}
	}()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		select {
		case err = <-done:
		default:
			err = context.Cause(ctx)
		}
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("close session %v: it will expire after its timeout of %v: %w",
			s.lease.ID,
			s.lease.Timeout, err)
	}
	return fmt.Errorf("close session %v: %w", s.lease.ID, err)
}
