package lock

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// contender is a request for a lock, represented by one sequential znode in the lock's queue.
// Callers use the method enter, then wait or checkGranted, and finally hold or leave.
//
// A contender has the lock in any committed state in which its znode exists and no earlier
// contender conflicts with it. Later contenders get higher numbers, so that remains true until the
// znode is deleted. The contender learns of such a state in one of three ways:
//
//   - The result of its create lists the queue (tiers.Result.Queue). A free lock thus takes one
//     write.
//   - The event for the deletion of its predecessor names it as the head (tiers.Event.Head). A
//     handover thus takes only the predecessor's write.
//   - Otherwise it lists the queue (tiers.Query.Contender). That happens if the predecessor has
//     left without holding the lock, after a failover, and in tiers that provide neither of the
//     above.
//
// The deletion of the predecessor alone proves nothing. For example, if A holds the lock, B waits
// for A and C for B, and B leaves, then C's event names A as the head, and C lists the queue to
// find A.
//
// No state proves that the contender's session is still alive, so hold checks the session's local
// deadline.
type contender struct {
	*claim
	queue *queue
	ahead predecessorWatch
}

// predecessorWatch receives the event of the znode that a contender is waiting for. Its capacity is
// 1, and a dropped event costs at most a listing.
type predecessorWatch chan tiers.Event

// Notify implements tiers.Watcher.
func (w predecessorWatch) Notify(ev tiers.Event) {
	select {
	case w <- ev:
	default:
	}
}

func newContender(q *queue, s *session.Session) *contender {
	prefix := q.name(newID())
	op := ephemeral(q.path, prefix, q.identifier, tiers.EphemeralSequential)
	op.AutoCreate.Implicit = !q.keepDir
	c := newClaim(s, q.path, prefix, q.policy, op)
	c.keepDir = q.keepDir
	if q.peek != "" && c.tier.Contract(q.peek).ExtendedOps {
		c.ops = append(c.ops, tiers.Op{Kind: tiers.OpGet, Path: q.peek})
	}
	return &contender{claim: c, queue: q, ahead: make(predecessorWatch, 1)}
}

// findPredecessor returns the name of the contender that c must wait for, or "" if c has the lock.
func (c *contender) findPredecessor(ctx context.Context) (predecessor string, err error) {
	children, err := c.list(ctx)
	if err != nil {
		return "", err
	}
	predecessor, found := nearestPredecessor(children, c.names[0], c.queue.waitsFor)
	if !found {
		c.lose(Deleted, nil)
	}
	if c.ctx.Err() != nil {
		return "", context.Cause(c.ctx)
	}
	return predecessor, nil
}

// list returns the part of the queue that matters to c. The first call uses the result of the
// create if it can.
//
// Other calls read the member's local replica without contacting the leader. That is safe because
// the replica has applied c's own create, and therefore the creates of all earlier contenders; any
// of those that are missing have been deleted permanently.
func (c *contender) list(ctx context.Context) ([]string, error) {
	if c.listed == 0 && c.results != nil && c.results[0].Queue != nil {
		c.listed = c.created
		return *c.results[0].Queue, nil
	}
	view, err := c.tier.Read(ctx, tiers.Query{Path: c.dir, Want: tiers.WantChildren,
		Contender: c.names[0], AtLeast: c.created, Prefix: true})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, err
	}
	c.listed = max(view.Zxid, c.created)
	return view.Children, nil
}

// checkGranted returns nil if c has the lock, and ErrHeld if another contender is ahead of it.
func (c *contender) checkGranted(ctx context.Context) error {
	for {
		predecessor, err := c.findPredecessor(ctx)
		switch {
		case err == nil && predecessor != "":
			return fmt.Errorf("%s: %w", c.dir, ErrHeld)
		case err == nil || !retry.Transient(err):
			return c.attempts.Explain(ctx, err)
		}
		if err := c.waitToRetry(ctx, err); err != nil {
			return err
		}
	}
}

// wait blocks until c has the lock.
func (c *contender) wait(ctx context.Context) error {
	defer c.tier.Unwatch(c.ahead, "", tiers.ScopeAny)
	for {
		predecessor, err := c.findPredecessor(ctx)
		granted := err == nil && predecessor == ""
		if err == nil && !granted {
			granted, err = c.awaitDeletion(ctx, predecessor)
		}
		switch {
		case granted:
			return nil
		case err == nil:
			c.attempts.Reset()
		case ctx.Err() != nil:
			return c.canceledError(ctx, err)
		case !retry.Transient(err):
			return err
		default:
			if err := c.waitToRetry(ctx, err); err != nil {
				return err
			}
		}
	}
}

// awaitDeletion blocks until the named predecessor may have been deleted, and reports whether c is
// known to have the lock.
func (c *contender) awaitDeletion(ctx context.Context, name string) (granted bool, err error) {
	if err := c.watchDeletion(ctx, name, c.ahead); errors.Is(err, tiers.ErrNoNode) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	c.attempts.Forget()
	select {
	case ev := <-c.ahead:
		if ev.Head == 0 || ev.Head != c.created {
			return false, nil
		}
		c.listed = max(c.listed, ev.Zxid)
		return true, nil
	case <-recheckTimer():
		return false, nil
	case <-c.ctx.Done():
		return false, context.Cause(c.ctx)
	case <-ctx.Done():
		return false, ctxerr.Of(ctx)
	}
}
