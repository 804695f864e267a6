package shard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/recipe/sharding"
	"github.com/strata-coord/strata/internal/recipe/steps"
)

var errPrimaryReturned = errors.New("the Primary function returned")

// tenure is one period in which the instance holds a shard's lock.
type tenure struct {
	held *lock.Held
	ctx  context.Context
	idle chan struct{} // closed when the tenure is closed and has no requests

	// Instance.mu guards these fields.
	requests int
	opened   bool
	closed   bool
}

// own acquires a shard's lock and acts as its primary until assigned is done or the lock is lost.
// It returns the reason if the primary failed.
func (i *Instance) own(assigned context.Context, task *sharding.Task) error {
	shard := task.Shard
	held, err := lock.New(i.node, sharding.LockPath(i.path, shard),
		lock.Identifier(string(i.endpoint.Encode(task.ID)))).Acquire(assigned)
	if err != nil {
		return err
	}
	missed := task.Start()
	ctx, call := i.newCallback(held.Context(), shard)
	cancel := call.cancel
	t := &tenure{held: held, ctx: ctx, idle: make(chan struct{})}
	var once steps.Once
	ready := func() {
		once.Do(func() {
			if err := i.open(task, t); err != nil && ctx.Err() == nil {
				call.fail(fmt.Errorf("record that the primary is ready: %w", err))
			}
		})
	}
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		if i.cfg.Primary == nil {
			ready()
			return
		}
		i.cfg.Primary(ctx, shard, held.Token(), ready)
		if ctx.Err() == nil {
			call.fail(errPrimaryReturned)
		}
	}()
	if i.awaitEnd(assigned, shard, t, missed) {
		cancel(sharding.Lost(fmt.Errorf("%w of %v", ErrStalled, i.cfg.PrepareTimeout)))
	}
	if errors.Is(context.Cause(assigned), ErrMoved) {
		awaitAll(ctx, i.cfg.HandoverTimeout, t.idle)
	}
	cancel(context.Cause(assigned))
	// This wait also delays the handover when the node is closed, which has canceled ctx.
	awaitAll(context.WithoutCancel(ctx), i.cfg.HandoverTimeout, t.idle, returned)
	// Release needs no timeout: it blocks at most until the session ends, which also frees the
	// lock.
	_ = held.Release(context.WithoutCancel(ctx))
	<-returned
	return call.failure()
}

// awaitEnd waits until the instance must stop being the shard's primary, and then stops admitting
// its requests. It reports whether the reason is that Config.Primary did not call ready in time.
func (i *Instance) awaitEnd(
	assigned context.Context, shard int, t *tenure, missed <-chan struct{},
) (stalled bool) {
	defer i.close(shard, t)
	for {
		select {
		case <-assigned.Done():
			return false
		case <-t.ctx.Done():
			return false
		case <-missed:
			missed = nil
		}
		i.mu.Lock()
		stalled = !t.opened
		t.closed = stalled // a later call to ready must have no effect
		i.mu.Unlock()
		if stalled {
			return true
		}
	}
}

// awaitAll waits until all channels are closed, ctx is done or the timeout has passed.
func awaitAll(ctx context.Context, timeout time.Duration, channels ...<-chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, c := range channels {
		select {
		case <-c:
		case <-ctx.Done():
		}
	}
}

// open records in the cluster that the primary is ready, and then starts admitting requests, unless
// the tenure has ended. In that order, every primary that has admitted a request is on record.
func (i *Instance) open(task *sharding.Task, t *tenure) error {
	i.mu.Lock()
	closed := t.closed
	i.mu.Unlock()
	if closed || t.ctx.Err() != nil {
		return nil
	}
	s, err := i.node.Session(t.ctx)
	if err == nil {
		err = sharding.RecordReady(t.ctx, s.Tier(), t.held.Path(),
			sharding.Served{Endpoint: i.endpoint, Token: t.held.Token()})
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if err == nil && !t.closed {
		i.serving[task.Shard], t.opened = t, true
		task.Ready()
	}
	return err
}

// close stops admitting requests.
func (i *Instance) close(shard int, t *tenure) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.serving, shard)
	t.closed = true
	if t.requests == 0 {
		close(t.idle)
	}
}

func (i *Instance) finishRequest(t *tenure) {
	i.mu.Lock()
	defer i.mu.Unlock()
	t.requests--
	if t.closed && t.requests == 0 {
		close(t.idle)
	}
}

// Grant holds the shard of an admitted request, and the fencing token of that shard's primary.
type Grant struct {
	Shard int
	Token int64 // send it with each write to a fenced resource
}

type grantKey struct{}

// FromContext returns the grant of a request that an [Instance] has admitted. ok is false for any
// other context.
func FromContext(ctx context.Context) (grant Grant, ok bool) {
	grant, ok = ctx.Value(grantKey{}).(Grant)
	return grant, ok
}

// Admit starts a request for key. It fails with [ErrNotPrimary] unless the instance is the ready
// primary of the key's shard, and token is its fencing token or 0. [Instance.Middleware] and
// package shardgrpc call it; use it directly for other protocols.
//
// The returned context has the [Grant], and is canceled together with that of Config.Primary. The
// caller must call done when the request has finished, because a planned move waits for that.
func (i *Instance) Admit(
	ctx context.Context, key string, token int64,
) (admitted context.Context, done func(), err error) {
	shard := sharding.ShardOf(key, i.cfg.Spec.Shards)
	i.mu.Lock()
	t := i.serving[shard]
	if t != nil {
		t.requests++
	}
	i.mu.Unlock()
	if t != nil {
		if t.ctx.Err() == nil && (token == 0 || token == t.held.Token()) {
			ctx = context.WithValue(ctx, grantKey{}, Grant{shard, t.held.Token()})
			ctx, stop := leasectx.Join(ctx, t.ctx)
			return ctx, sync.OnceFunc(func() { stop(); i.finishRequest(t) }), nil
		}
		i.finishRequest(t)
	}
	return nil, nil, fmt.Errorf("shard %d of %s: %w", shard, i.path, ErrNotPrimary)
}
