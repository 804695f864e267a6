// Package session keeps a session alive for a program, and tells it how sure it can be of it. The
// recipes in coord/lock and coord/discovery need no more than that and a tiers.Tier, so a program
// can use them without being a member:
//
//	s, err := session.Open(ctx, tier, table, 10*time.Second)
//	if err != nil {
//		return err
//	}
//	defer s.Close(ctx)
//
// A program that is a member gets its sessions from coord.Node.
package session

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/sleepclock"
	"github.com/strata-coord/strata/tiers"
)

// Session is a session that this program holds: what it creates as ephemeral lives as long as the
// session does. Its methods may be called concurrently.
type Session struct {
	lease    tiers.Lease
	tier     tiers.Tier
	sessions tiers.SafeSessions

	ctx context.Context
	end context.CancelCauseFunc // called by finish

	watching  sync.Mutex             // held while observers are called
	standing  Standing               // guarded by watching
	tracker   lease.Tracker          // guarded by watching
	observers map[int]func(Standing) // guarded by watching
	observed  int                    // number of the last observer. Guarded by watching

	locks  atomic.Int32   // that it holds now: see Holds
	mu     sync.Mutex     // orders Go before Close's wait
	closed bool           // guarded by mu
	work   sync.WaitGroup // keepAlive, and what Go runs
}

// Open opens a session in sessions, for use with t, and keeps it alive until Close. Errors: those
// of sessions.Open.
func Open(
	ctx context.Context, t tiers.Tier, sessions tiers.SafeSessions, timeout time.Duration,
) (*Session, error) {
	return openOn(ctx, t, sessions, timeout, sleepclock.System())
}

// openOn is Open with a clock of its own.
func openOn(
	ctx context.Context, t tiers.Tier, sessions tiers.SafeSessions, timeout time.Duration,
	clock *sleepclock.Clock,
) (*Session, error) {
	s := &Session{tier: t, sessions: sessions, tracker: lease.NewTracker(clock, time.Time{})}
	s.ctx, s.end = context.WithCancelCause(context.Background())
	granted, err := sessions.Open(ctx, timeout, s.over)
	if err != nil {
		s.over(err)
		return nil, fmt.Errorf("open a session: %w", err)
	}
	s.lease = granted
	s.work.Go(s.keepAlive)
	return s, nil
}

// keepAlive sends the heartbeats of the session until it ends, and ends its context before the
// cluster could end the session: the time counts from the sending of the last renewal, on this
// process's monotonic clock, less a margin.
func (s *Session) keepAlive() {
	every := min(s.lease.Timeout/6, s.margin()/2)
	timer := time.NewTimer(every)
	defer timer.Stop()
	now := s.Standing()
	for ; now.Ended == nil; now = s.Standing() {
		s.sessions.Touch(s.lease.ID)
		next := every
		switch {
		case now.Until.IsZero(): // it owns nothing, so that it only has to live
			next = s.lease.Timeout / 4 // see Standing.Late
		case now.Late:
			next = every / 4 // waiters hear of the end of that soon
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

// ID names the session.
func (s *Session) ID() tiers.SessionID { return s.lease.ID }

// Tier is the tree that the session is used with.
func (s *Session) Tier() tiers.Tier { return s.tier }

// Context ends with the session: before anyone else could be granted what it owns. Its cause says
// why.
func (s *Session) Context() context.Context { return s.ctx }

// Holds counts a lock that the session holds until ctx ends, for Keeper.Count.
func (s *Session) Holds(ctx context.Context) {
	s.locks.Add(1)
	context.AfterFunc(ctx, func() { s.locks.Add(-1) })
}

// Go runs f, with the session's context, in a goroutine that Close waits for. After Close it does
// nothing.
func (s *Session) Go(f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.work.Go(func() { f(s.ctx) })
	}
}

// Close ends the session and what it owns, once all that Go runs has returned. When ctx ends first,
// it says so, and the session ends by its timeout. Later calls do nothing.
func (s *Session) Close(ctx context.Context) error {
	return s.finally(ctx, &tiers.OpError{Op: "session", Err: tiers.ErrClosed}, func() error {
		_, err := s.sessions.Close(ctx, s.lease).Wait(ctx)
		return err
	})
}

// Abandon ends the session for this program only, with why as the cause of its Context: in the
// cluster, it and what it owns last until its timeout. It waits as Close does. Later calls, of
// Close too, do nothing.
func (s *Session) Abandon(ctx context.Context, why error) error {
	return s.finally(ctx, why, func() error { return nil })
}

// finally ends the session for its holder, waits for what runs in it, and then calls last, all that
// for as long as ctx lasts.
func (s *Session) finally(ctx context.Context, why error, last func() error) error {
	s.mu.Lock()
	first := !s.closed
	s.closed = true
	s.mu.Unlock()
	if !first {
		return nil
	}
	done := make(chan error, 1)
	// it stays for as long as the program does not return from what it runs in the session, or
	// observes it with
	go func() {
		s.over(why)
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
		return fmt.Errorf("close session %v: it ends by its timeout, %v: %w", s.lease.ID,
			s.lease.Timeout, err)
	}
	return fmt.Errorf("close session %v: %w", s.lease.ID, err)
}
