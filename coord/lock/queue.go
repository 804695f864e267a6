package lock

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// queue describes a znode whose sequential children form a wait queue, and the rules for naming and
// ordering them. It has no mutable state.
type queue struct {
	node Node
	path string
	options
	recipe  string // name of the recipe in error messages
	keepDir bool   // the znode at path is not deleted after its last contender
	// peek, if not empty, is a path that a contender reads in the transaction that creates its
	// znode.
	peek string
	// name builds a contender's znode name, without the sequence number, from a unique ID.
	name func(id string) string
	// waitsFor reports whether a contender must wait for an earlier one with the given mode.
	waitsFor func(locknames.Mode) bool
}

// newMutexQueue returns the queue of a recipe whose contenders are those of a [Mutex].
func newMutexQueue(node Node, path string, o options, recipe string) queue {
	return queue{node: node, path: path, options: o, recipe: recipe, name: o.mutexName, waitsFor: isAny}
}

// session returns the node's session, after checking that the path is valid and that its tier
// supports the recipe.
func (q *queue) session(ctx context.Context) (*session.Session, error) {
	if err := steps.CheckPath(q.path); err != nil {
		return nil, err
	}
	s, err := q.node.Session(ctx)
	if err != nil {
		return nil, err
	}
	return s, q.checkRoute(s)
}

// retryWithSession runs an idempotent step until it succeeds, fails permanently, or ctx is done. If
// the session expires, it continues with a new one.
func (q *queue) retryWithSession(ctx context.Context, step func(*session.Session) error) error {
	err := retry.Do(ctx, retry.Recoverable, func() error {
		s, err := q.session(ctx)
		if err != nil {
			return err
		}
		return step(s)
	})
	return ctxerr.Add(ctx, err)
}

// take joins the queue and blocks until the lock is granted.
func (q *queue) take(ctx context.Context) (*Held, error) {
	held, err := q.acquire(ctx, (*contender).wait)
	if err != nil {
		return nil, fmt.Errorf("acquire: %w", err)
	}
	return held, nil
}

// tryTake acquires the lock, or fails with ErrHeld instead of waiting.
func (q *queue) tryTake(ctx context.Context) (*Held, error) {
	// Check with a read first, which avoids a write in the common case that the lock is taken.
	err := q.checkUnclaimed(ctx)
	var held *Held
	if err == nil {
		held, err = q.acquire(ctx, (*contender).checkGranted)
	}
	if err != nil {
		return nil, fmt.Errorf("try to acquire: %w", err)
	}
	return held, nil
}

// acquire joins the lock's queue and calls the given function, which returns nil once the contender
// has the lock.
func (q *queue) acquire(
	ctx context.Context, turn func(*contender, context.Context) error,
) (*Held, error) {
	if err := steps.CheckPath(q.path); err != nil {
		return nil, err
	}
	attempts := retry.Attempts{Withdraws: true}
	for {
		s, err := q.node.Session(ctx)
		if err != nil {
			if err := attempts.Retry(ctx, retry.Transient, err); err != nil {
				return nil, ctxerr.Add(ctx, err)
			}
			continue
		}
		if err := q.checkRoute(s); err != nil {
			return nil, err
		}
		c := newContender(q, s)
		if err = c.enter(ctx); err == nil {
			attempts.Forget()
			err = turn(c, ctx)
		}
		if err == nil {
			var held *Held
			if held, err = c.hold(); err == nil {
				return held, nil
			}
		}
		lost := c.ctx.Err() != nil || retry.SessionLost(err)
		c.leave(ctx)
		if !lost || ctx.Err() != nil {
			return nil, attempts.Explain(ctx, ctxerr.Add(ctx, err))
		}
		// The session or the znode was lost before the lock was granted, so queue up again.
		if err := attempts.Wait(ctx, err); err != nil {
			return nil, err
		}
	}
}

// checkUnclaimed reads the lock's current contenders, and returns ErrHeld if one of them blocks
// the request.
func (q *queue) checkUnclaimed(ctx context.Context) error {
	s, err := q.node.Session(ctx)
	if err != nil {
		return err
	}
	blocks := func(child string) bool {
		mode, _ := locknames.Parse(child)
		return q.waitsFor(mode)
	}
	view, err := steps.Consistent(s.Tier()).Read(ctx, queueQuery(q.path))
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return nil
	case err == nil && slices.ContainsFunc(view.Children, blocks):
		return fmt.Errorf("%s: %w", q.path, ErrHeld)
	}
	return err
}

// queueQuery returns a listing of the queue at dir that has at least the first and the last
// contender of each lock mode. Its size does not depend on the length of the queue.
func queueQuery(dir string) tiers.Query {
	return tiers.Query{Path: dir, Want: tiers.WantChildren, Contender: "end"}
}

// routeHint is the remedy for a route that does not support a recipe.
const routeHint = "route the path to the strong tier, or to the readonly one"

// checkRoute returns an error if the path's route lacks the guarantees that a lock requires.
func (q *queue) checkRoute(s *session.Session) error {
	c := steps.Consistent(s.Tier()).Contract(q.path)
	if c.Linearizable && c.Sequential && c.Ephemeral {
		return nil
	}
	return &tiers.ContractError{Tier: c.Tier, Path: q.path, What: q.recipe, Hint: routeHint}
}
