package session

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

// Close cancels the session's context, and then closes the session in the cluster, which deletes
// its ephemeral znodes. In between, it waits for the goroutines started by [Session.Go], and gives
// the holders of its locks half of the session timeout, at most five seconds, to release them. If
// ctx has a deadline, they get at most half of the remaining time.
//
// If ctx is done first, Close returns an error and continues in the background. If the cluster is
// unreachable, the session expires after its timeout. Subsequent calls do nothing.
func (s *Session) Close(ctx context.Context) error {
	if !s.beginShutdown(ctx, errSessionClosed, true) {
		return nil
	}
	return s.awaitShutdown(ctx)
}

var errSessionClosed = &tiers.OpError{Op: "session", Err: tiers.ErrClosed}

// Abandon ends the session locally without closing it in the cluster, where the session and its
// ephemeral znodes remain until the timeout. The session's context is canceled with cause, or with
// context.Canceled if that is nil. Abandon waits for goroutines like Close. Subsequent calls to
// Abandon or Close do nothing.
func (s *Session) Abandon(ctx context.Context, cause error) error {
	if cause == nil {
		cause = context.Canceled
	}
	if !s.beginShutdown(ctx, cause, false) {
		return nil
	}
	return s.awaitShutdown(ctx)
}

// beginShutdown starts the shutdown, and reports whether this call was the first. Canceling
// ctx does not stop it. It has its own goroutine, so that callers can stop waiting for an
// application goroutine or observer that does not return.
func (s *Session) beginShutdown(ctx context.Context, cause error, orderly bool) bool {
	// ctx can be the session's own, whose Err method may need s.mu.
	handover := lease.HandoverTimeout(s.lease.Timeout)
	if deadline, ok := ctx.Deadline(); ok && ctx.Err() == nil {
		handover = min(handover, time.Until(deadline)/2)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.closed = true
	s.handover = handover
	ctx = context.WithoutCancel(ctx)
	go func() {
		defer close(s.finished)
		if s.onFinish != nil {
			defer s.onFinish()
		}
		s.terminate(cause)
		if orderly {
			s.awaitHolders(ctx)
		}
		s.work.Wait()
		if orderly {
			ctx, cancel := context.WithTimeout(ctx, s.lease.Timeout)
			defer cancel()
			_, s.closeErr = s.sessions.Close(ctx, s.lease).Wait(ctx)
		}
	}()
	return true
}

// awaitHolders waits until the session holds no lock, or the handover timeout has passed.
func (s *Session) awaitHolders(ctx context.Context) {
	s.mu.Lock()
	idle := s.idle
	s.mu.Unlock()
	if idle == nil {
		return
	}
	select {
	case <-idle:
	case <-s.finished:
	case <-ctx.Done():
	case <-time.After(s.handover):
	}
}

// shuttingDown reports whether Close or Abandon has been called.
func (s *Session) shuttingDown() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// awaitShutdown returns the result of the shutdown, or an error if ctx is done first.
func (s *Session) awaitShutdown(ctx context.Context) error {
	select {
	case <-s.finished:
	case <-ctx.Done():
		return fmt.Errorf("close session %v: it will expire after its timeout of %v at the latest: %w",
			s.lease.ID, s.lease.Timeout, ctxerr.Of(ctx))
	}
	if s.closeErr != nil {
		return fmt.Errorf("close session %v: %w", s.lease.ID, s.closeErr)
	}
	return nil
}
