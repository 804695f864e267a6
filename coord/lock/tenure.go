package lock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// hold marks a granted lock as held, and starts enforcing options such as YieldAfter and Healthy.
// It returns an error if the lock has already been lost.
func (c *claim) hold() (*Held, error) {
	// Ask the session to check its deadline, which may have passed during a process pause.
	c.session.Standing()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return nil, context.Cause(c.ctx)
	}
	c.held, c.since, c.changed = true, time.Now(), make(chan struct{})
	c.timeline.add(c.since, "acquired with token %d", c.created)
	c.session.Holds(c.working)
	if c.policy.check != nil {
		c.session.Go(c.runHealthChecks)
	}
	if c.standing.Late {
		c.enterJeopardy()
	}
	if c.ctx.Err() != nil { // the policy gave up the lock immediately
		return nil, context.Cause(c.ctx)
	}
	return &Held{claim: c, ctx: leasectx.Held(c.ctx, c.checkDeadlines)}, nil
}

// checkDeadlines ends the claim if the session's lease or the claim's term has run out. Otherwise
// it takes no lock.
func (c *claim) checkDeadlines() {
	if cause := context.Cause(c.session.Context()); cause != nil {
		c.lose(reasonOf(cause), cause)
	}
	if ends := c.termEnds.Load(); ends != nil && time.Now().After(*ends) {
		c.checkTerm()
	}
}

// observe updates the status of the lock when the state of its session changes.
func (c *claim) observe(s session.Standing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.standing
	c.standing = s
	switch {
	case c.ctx.Err() != nil:
	case s.Ended != nil:
		c.loseLocked(reasonOf(s.Ended), s.Ended)
	case !c.held:
	case s.Late && !was.Late:
		c.enterJeopardy()
	case !s.Late && was.Late:
		c.timeline.add(time.Now(), "safe again: a quorum acknowledged the renewal sent %v ago",
			rounded(time.Since(s.Renewed)))
		close(c.resumed)
		c.resumed, c.yieldsAt = nil, time.Time{}
		c.enterPhase(Safe)
	}
}

// enterJeopardy records that session renewals are late. If YieldOnDisconnect or YieldAfter is set,
// it gives up the lock or starts the grace period. The caller must hold c.mu.
func (c *claim) enterJeopardy() {
	now := time.Now()
	c.timeline.add(now, "in jeopardy: the last acknowledged session renewal was sent %v ago",
		rounded(now.Sub(c.standing.Renewed)))
	c.resumed = make(chan struct{})
	c.enterPhase(InJeopardy)
	if !c.policy.yields {
		return
	}
	if c.policy.grace == 0 {
		c.yieldLocked(Disconnected, nil)
		return
	}
	c.yieldsAt = now.Add(c.policy.grace)
	resumed, left := c.resumed, c.policy.grace
	c.session.Go(func(context.Context) {
		timer := time.NewTimer(left)
		defer timer.Stop()
		select {
		case <-timer.C:
			c.session.Standing() // refreshes the session state, which may end the jeopardy
			c.yieldIf(resumed)
		case <-resumed:
		case <-c.ctx.Done():
		}
	})
}

// yieldIf gives up the lock at the end of the YieldAfter grace period, unless session renewals have
// recovered in the meantime. The channel identifies the outage that started the period.
func (c *claim) yieldIf(resumed chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.resumed == resumed {
		c.yieldLocked(GraceOver, nil)
	}
}

// runHealthChecks periodically runs the health check set with [Healthy], until the lock is lost or
// released.
func (c *claim) runHealthChecks(context.Context) {
	tick := time.NewTicker(c.policy.every)
	defer tick.Stop()
	var pending chan error // result of a check that timed out and is still running
	for failed := 0; ; {
		select {
		case <-tick.C:
		case <-c.ctx.Done():
			return
		}
		err := c.check(&pending)
		if err == nil {
			failed = 0
			continue
		}
		failed++
		c.mu.Lock()
		if c.ctx.Err() == nil {
			c.timeline.add(time.Now(), "health check failed (%d of %d): %v", failed,
				c.policy.failures, err)
			if failed >= c.policy.failures {
				c.yieldLocked(Unhealthy, err)
			}
		}
		c.mu.Unlock()
	}
}

var errCheckTimeout = errors.New("health check timed out")

// check runs the health check once. If an earlier check is still running, it waits for that one
// instead. That check's timeout has already counted as a failure, so its error starts a new check.
func (c *claim) check(pending *chan error) error {
	ctx, cancel := context.WithTimeout(c.ctx, c.policy.every)
	defer cancel()
	overdue := *pending != nil
	if !overdue {
		answer := make(chan error, 1)
		c.session.Go(func(context.Context) { answer <- c.policy.check(ctx) })
		*pending = answer
	}
	select {
	case err := <-*pending:
		*pending = nil
		if overdue && err != nil && c.ctx.Err() == nil {
			return c.check(pending)
		}
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %v", errCheckTimeout, c.policy.every)
	}
}

// setData replaces the data of the holder's znode. It retries transient errors until ctx is done or
// the lock ends. The caller must hold c.writing.
func (c *claim) setData(ctx context.Context, data []byte) error {
	both, stop := leasectx.Join(ctx, c.ctx)
	defer stop()
	var attempts retry.Attempts
	for {
		err := steps.ApplyInSession(both, c.tier, c.session.ID(), steps.Set(c.path(), data))
		if errors.Is(err, tiers.ErrNoNode) {
			c.lose(Deleted, nil)
		}
		attempts.Record(ctx, err)
		switch {
		case err == nil:
			return nil
		case c.ctx.Err() != nil:
			return context.Cause(c.ctx)
		case ctx.Err() != nil:
			return attempts.Explain(ctx, &tiers.OpError{Op: "write", Path: c.path(), Err: ctxerr.Of(ctx)})
		case !retry.InSession(err):
			return fmt.Errorf("write %s: %w", c.path(), err)
		}
		_ = attempts.Backoff.Wait(both) // cancellation is detected in the next iteration
	}
}

// beginTerm sets the time at which a held lease expires. It returns false if the lease has already
// been lost or released.
func (c *claim) beginTerm(ends time.Time) bool {
	c.checkTerm()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return false
	}
	if previous := c.termEnds.Swap(&ends); previous == nil {
		c.session.Go(c.awaitTerm)
	}
	return true
}

// awaitTerm gives up a lease when it expires without having been renewed.
func (c *claim) awaitTerm(context.Context) {
	for left := c.checkTerm(); left > 0; left = c.checkTerm() {
		timer := time.NewTimer(left)
		select {
		case <-timer.C:
		case <-c.ctx.Done():
		}
		timer.Stop()
	}
}

// checkTerm returns the time until the lease expires, and gives it up if it already has. It returns
// 0 if the lock is not a lease or is no longer held.
func (c *claim) checkTerm() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	ends := c.termEnds.Load()
	if ends == nil || c.ctx.Err() != nil {
		return 0
	}
	left := time.Until(*ends)
	if left <= 0 {
		c.yieldLocked(TermOver, nil)
	}
	return max(left, 0)
}

// lose marks the lock as lost for the given reason, and cancels the holder's context. It does
// nothing if the lock is already lost or released.
func (c *claim) lose(reason Reason, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loseLocked(reason, cause)
}

// loseLocked marks the lock as lost, like lose. The caller must hold c.mu.
func (c *claim) loseLocked(reason Reason, cause error) {
	switch {
	case c.ctx.Err() != nil:
		return
	case !c.held && cause != nil:
		c.end(cause)
		return
	case !c.held:
		c.end(fmt.Errorf("%s: %w: %v", c.path(), ErrLost, reason))
		return
	}
	now := time.Now()
	if s := c.standing; c.phase == InJeopardy && !s.Renewed.IsZero() {
		c.timeline.add(now, "the last acknowledged session renewal was sent %v ago",
			rounded(now.Sub(s.Renewed)))
	}
	c.lost = &LostError{Path: c.path(), Token: int64(c.created), Reason: reason, Cause: cause}
	c.timeline.add(now, "lost: %s", c.lost.describeReason())
	c.lost.Timeline = c.timeline
	c.end(c.lost)
	c.enterPhase(Lost)
	if !reason.voluntary() {
		c.stopped()
	}
}

// yieldLocked gives up a lock whose znodes still exist. It cancels the holder's context, waits for
// the holder to stop, and then deletes them. Session.Close waits in the same way. The caller must
// hold c.mu.
func (c *claim) yieldLocked(reason Reason, cause error) {
	if c.ctx.Err() != nil {
		return
	}
	c.loseLocked(reason, cause)
	c.session.Go(func(ctx context.Context) {
		select {
		case <-ctx.Done():
			return
		case <-c.working.Done():
		case <-time.After(lease.HandoverTimeout(c.session.Timeout())):
		}
		c.stopped()
		c.remove()
	})
}

// endForRelease cancels the holder's context with ErrReleased. If the lock had already been lost,
// it returns the cause.
func (c *claim) endForRelease() error {
	defer c.stopped()
	c.unobserve()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() == nil {
		c.end(ErrReleased)
		if c.held {
			c.enterPhase(Released)
		}
	}
	if reason := context.Cause(c.ctx); !errors.Is(reason, ErrReleased) {
		return reason
	}
	return nil
}

// enterPhase sets the lock's Phase, such as Safe or Lost, and notifies watchers. The caller must
// hold c.mu.
func (c *claim) enterPhase(p Phase) {
	c.phase, c.since = p, time.Now()
	close(c.changed)
	c.changed = nil
	if p == Safe || p == InJeopardy {
		c.changed = make(chan struct{})
	}
}
