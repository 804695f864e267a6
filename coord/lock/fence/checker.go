package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/ctxerr"
)

var (
	// ErrStaleToken indicates an outdated fencing token. Every [StaleTokenError] wraps it.
	ErrStaleToken = errors.New("stale fencing token")
	// ErrNoToken indicates that a fencing token is missing or is not a positive integer.
	ErrNoToken = errors.New("no fencing token")
)

// StaleTokenError indicates that a token is lower than the highest token that the resource has
// seen, which means that its sender has lost the lock.
type StaleTokenError struct {
	Resource       string
	Token, Highest int64
}

func (e *StaleTokenError) Error() string {
	return fmt.Sprintf("%s: %v %d: the highest token seen is %d", e.Resource, ErrStaleToken,
		e.Token, e.Highest)
}

func (e *StaleTokenError) Unwrap() error { return ErrStaleToken }

// Checker validates fencing tokens on behalf of one or more resources. It is safe for concurrent
// use.
type Checker struct {
	store Store

	mu      sync.Mutex
	running map[string][]*run // calls to Do in progress, by resource; guarded by mu
}

// run represents a call to Do that is in progress.
type run struct {
	token  int64
	cancel context.CancelCauseFunc
	// supersede reports that a call with a higher token is waiting. Unlike cancel, it has an effect
	// even if the caller's context is already done.
	supersede context.CancelFunc
	done      chan struct{}
}

// NewChecker returns a Checker that records the highest token of each resource in store. If store
// is nil, tokens are kept in memory and are lost on restart.
func NewChecker(store Store) *Checker {
	if store == nil {
		store = NewMemory()
	}
	return &Checker{store: store, running: make(map[string][]*run)}
}

// Check records token and returns nil if it is at least as high as every token seen for resource.
// It returns a [*StaleTokenError] for a lower token, [ErrNoToken] if token is not positive, or the
// store's error.
//
// Check alone does not order writes: a write that is delayed after its check can still be applied
// after a write by the next holder. Use [Checker.Do] unless the resource orders its writes in
// another way.
func (c *Checker) Check(ctx context.Context, resource string, token int64) error {
	if token <= 0 {
		return fmt.Errorf("%s: %w", resource, ErrNoToken)
	}
	if err := ctxerr.Of(ctx); err != nil {
		return fmt.Errorf("check fencing token %d of %s: %w", token, resource, err)
	}
	highest, err := c.store.Raise(ctx, resource, token)
	if err != nil {
		return fmt.Errorf("check fencing token %d of %s: %w", token, resource, err)
	}
	if token < highest {
		return &StaleTokenError{Resource: resource, Token: token, Highest: highest}
	}
	return nil
}

// Do calls f unless the fencing token is stale; see [Checker.Check]. Calls with the same token may
// run concurrently. Before it calls f, Do cancels this Checker's running calls that have lower
// tokens, with a [*StaleTokenError] as the cause, and waits for them to return. A previous holder's
// operations therefore finish before those of the next holder start.
//
// Do returns the error from Check or f, or the cause of ctx if ctx is done before f is called.
func (c *Checker) Do(
	ctx context.Context, resource string, token int64, f func(ctx context.Context) error,
) error {
	return c.do(ctx, resource, token, func(ctx, _ context.Context) error { return f(ctx) })
}

// do implements Do. While f runs, superseded is canceled only by a call with a higher token.
func (c *Checker) do(
	ctx context.Context, resource string, token int64, f func(ctx, superseded context.Context) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	superseded, supersede := context.WithCancel(context.Background())
	defer supersede()
	// Register the call before checking its token, so that a concurrent call with a higher token
	// finds it and waits for it.
	mine := &run{token: token, cancel: cancel, supersede: supersede, done: make(chan struct{})}
	c.enter(resource, mine)
	defer c.leave(resource, mine)
	if err := c.Check(ctx, resource, token); err != nil {
		return err
	}

	// Cancel all stale calls before waiting for any, because one may be waiting for another.
	stale := c.runsBelow(resource, token)
	for _, earlier := range stale {
		earlier.cancel(&StaleTokenError{Resource: resource, Token: earlier.token, Highest: token})
		earlier.supersede()
	}
	for _, earlier := range stale {
		select {
		case <-earlier.done:
		case <-ctx.Done():
			return fmt.Errorf("%s: waiting for the call with token %d: %w", resource, earlier.token,
				ctxerr.Of(ctx))
		}
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %w", resource, ctxerr.Of(ctx))
	}
	return f(ctx, superseded)
}

func (c *Checker) enter(resource string, r *run) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running[resource] = append(c.running[resource], r)
}

func (c *Checker) leave(resource string, r *run) {
	c.mu.Lock()
	defer c.mu.Unlock()
	left := slices.DeleteFunc(c.running[resource], func(other *run) bool { return other == r })
	c.running[resource] = left
	if len(left) == 0 {
		delete(c.running, resource)
	}
	close(r.done)
}

// runsBelow returns the running calls for resource whose tokens are lower than token.
func (c *Checker) runsBelow(resource string, token int64) (rs []*run) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.running[resource] {
		if r.token < token {
			rs = append(rs, r)
		}
	}
	return rs
}
