package lock

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// contender is a request for a lock, represented by one sequential znode in the lock's queue.
// Callers use the method enter, then wait or checkGranted, and finally hold or leave.
type contender struct {
	*claim
	queue *queue
	ahead predecessorWatch
}

// predecessorWatch receives the events of the znode that a contender is waiting for.
type predecessorWatch struct {
	wake    notify.Signal
	deleted atomic.Bool // set before wake
}

// Notify implements tiers.Watcher.
func (w *predecessorWatch) Notify(ev tiers.Event) {
	if ev.Type != tiers.NodeDataChanged {
		w.deleted.Store(true)
	}
	w.wake.Set()
}

func newContender(q *queue, s *session.Session) *contender {
	prefix := q.name(newID())
	op := ephemeral(q.path, prefix, q.identifier, tiers.EphemeralSequential)
	c := newClaim(s, q.path, prefix, q.policy, op)
	c.keepDir = q.keepDir
	return &contender{claim: c, queue: q, ahead: predecessorWatch{wake: notify.NewSignal()}}
}

// findPredecessor returns the name of the contender that c must wait for, or "" if c has the lock.
//
// It reads the member's local replica without contacting the leader. That is safe because the
// replica has applied c's own create, and therefore the creates of all earlier contenders; any of
// those that are missing have been deleted permanently. No read can prove that c's session is still
// alive, so hold checks the session's local deadline instead.
func (c *contender) findPredecessor(ctx context.Context) (predecessor string, err error) {
	view, err := c.tier.Read(ctx, tiers.Query{Path: c.dir, Want: tiers.WantChildren,
		AtLeast: c.created, Prefix: true})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return "", err
	}
	c.listed = max(view.Zxid, c.created)
	predecessor, found := c.queue.predecessor(view.Children, c.names[0])
	if !found {
		c.lose(Deleted, nil)
	}
	if c.ctx.Err() != nil {
		return "", context.Cause(c.ctx)
	}
	return predecessor, nil
}

// checkGranted returns nil if c has the lock, and ErrHeld if another contender is ahead of it.
func (c *contender) checkGranted(ctx context.Context) error {
	var backoff retry.Backoff
	for {
		predecessor, err := c.findPredecessor(ctx)
		switch {
		case err == nil && predecessor != "":
			return fmt.Errorf("%s: %w", c.dir, ErrHeld)
		case err == nil || !steps.Retryable(err):
			return err
		}
		if err := c.waitToRetry(ctx, &backoff); err != nil {
			return err
		}
	}
}

// wait blocks until c has the lock.
func (c *contender) wait(ctx context.Context) error {
	defer c.tier.Unwatch(&c.ahead, "", tiers.ScopeAny)
	var backoff retry.Backoff
	for {
		predecessor, err := c.findPredecessor(ctx)
		if err == nil && predecessor == "" {
			return nil
		}
		if err == nil {
			err = c.awaitDeletion(ctx, c.dir+"/"+predecessor)
		}
		switch {
		case err == nil:
			backoff.Reset()
		case ctx.Err() != nil:
			return c.canceledError(ctx)
		case !steps.Retryable(err):
			return err
		default:
			if err := c.waitToRetry(ctx, &backoff); err != nil {
				return err
			}
		}
	}
}

// awaitDeletion blocks until the znode at path is deleted. A change of its data, such as the
// renewal of a lease, only sets the watch again, because the queue has not moved.
func (c *contender) awaitDeletion(ctx context.Context, path string) error {
	for !c.ahead.deleted.Swap(false) {
		_, err := c.tier.Read(ctx, tiers.Query{
			Path: path, Want: tiers.WantStat, AtLeast: c.created, Prefix: true,
			Watch: &tiers.WatchSpec{Watcher: &c.ahead, Scope: tiers.ScopeData},
		})
		if errors.Is(err, tiers.ErrNoNode) {
			// a watch on a missing znode waits for creation
			c.tier.Unwatch(&c.ahead, path, tiers.ScopeData)
			return nil
		} else if err != nil {
			return err
		}
		select {
		case <-c.ahead.wake:
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		}
	}
	return nil
}
