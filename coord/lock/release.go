package lock

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// release implements Held.Release.
func (c *claim) release(ctx context.Context) error {
	c.releasing.Lock()
	defer c.releasing.Unlock()
	if c.released {
		return nil
	}
	// Cancel the holder's context first, so that its work stops before the lock becomes free.
	cause := c.endForRelease()
	c.tier.Unwatch(c, "", tiers.ScopeAny)
	if cause != nil {
		return cause
	}
	existed, err := c.remove(ctx)
	switch {
	case err == nil && !existed && !c.uncertain:
		err = ErrLost
	case err == nil:
		c.released = true
	case ctx.Err() != nil && !c.uncertain:
		c.uncertain = true
		c.removeLater()
		fallthrough
	case ctx.Err() != nil:
		err = &tiers.UnknownOutcomeError{Cause: context.Cause(ctx)}
	}
	return err
}

// leave deletes the znodes of a lock request that was not granted. If ctx is done or the deletion
// fails, it deletes them in the background.
func (c *claim) leave(ctx context.Context) {
	_ = c.endForRelease()
	c.tier.Unwatch(c, "", tiers.ScopeAny)
	if c.create == nil || c.session.Context().Err() != nil {
		return
	}
	if ctx.Err() == nil {
		if _, err := c.remove(ctx); err == nil {
			return
		}
	}
	c.removeLater()
}

// removeLater deletes the znodes of the lock request in a background goroutine, which the session
// waits for when it closes.
func (c *claim) removeLater() {
	c.session.Go(func(ctx context.Context) { _, _ = c.remove(ctx) })
}

// remove deletes the znodes of the lock request and reports whether they existed. It retries until
// ctx is done or the session ends, which deletes the znodes anyway.
func (c *claim) remove(ctx context.Context) (existed bool, err error) {
	ctx, stop := joinContexts(ctx, c.session.Context())
	defer stop()
	if err := c.awaitCreate(ctx); err != nil {
		return false, err
	}
	for _, name := range c.names {
		there, err := c.removeOne(ctx, c.dir+"/"+name)
		if err != nil {
			return false, err
		}
		existed = existed || there
	}
	return existed, nil
}

func (c *claim) removeOne(ctx context.Context, path string) (existed bool, err error) {
	var backoff retry.Backoff
	for {
		_, err := tiers.Do(ctx, c.tier, tiers.Txn{Session: c.session.ID(), Ops: []tiers.Op{
			{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}}})
		switch {
		case err == nil:
			return true, nil
		case errors.Is(err, tiers.ErrNoNode):
			return existed, nil
		case errors.Is(err, tiers.ErrUnknownOutcome):
			existed = true // this attempt may have deleted it
		case !steps.Retryable(err):
			return false, err
		}
		if err := backoff.Wait(ctx); err != nil {
			return false, err
		}
	}
}

// awaitCreate blocks until it is known whether the lock request's znodes were created, and under
// which names.
func (c *claim) awaitCreate(ctx context.Context) error {
	if c.names != nil {
		return nil
	}
	receipt, err := c.create.Wait(ctx)
	switch {
	case err == nil:
		c.recordCreated(receipt)
		return nil
	case !errors.Is(err, tiers.ErrUnknownOutcome):
		return nil // the create failed, so there is no znode
	}
	return c.resolveCreate(ctx)
}

// joinContexts returns a child of ctx that is also canceled, with the same cause, when other is
// done.
func joinContexts(ctx, other context.Context) (context.Context, context.CancelFunc) {
	return steps.JoinContexts(ctx, other)
}
