package lock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/recipe/sharding"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// MaxShards and MaxWeight limit the number of shards and a member's weight in [Shards].
const (
	MaxShards = sharding.MaxShards
	MaxWeight = sharding.MaxWeight
)

// ErrNoOwner is returned by [Shards.Owner] for a shard that currently has no owner.
var ErrNoOwner = ctxerr.NewResult("shard has no owner")

// ErrShardMismatch is returned by [Shards.Join] if running members use another shard count, or if
// package shard uses the path.
var ErrShardMismatch = sharding.ErrMismatch

// Shards distributes a fixed number of shards among the processes (members) that have joined, in
// proportion to their weights. It moves as few shards as possible when members join or leave. A
// shard never has two owners at once: each shard is a [Mutex], which the previous owner must
// release or lose before the next owner acquires it.
//
// A Shards value keeps no local state. It uses these znodes below its path:
//
//	members/   one ephemeral znode per member, with its weight and assigned shards
//	leader     an Election of the member that computes the assignment
//	shards/N   the lock of shard N
//	kept       assignments reserved by KeepShards
//	count      the number of shards, with one ephemeral child per member
//
// Use package shard for new groups. It adds secondaries, prepared moves and request routing. Use
// Shards for a group that already has this layout, because the two cannot share a path.
type Shards struct {
	queue queue
	count int
}

// NewShards returns a set of count shards, numbered from 0, at path. All members must use the same
// count, which is at most [MaxShards]; it can change only while no member is running. NewShards
// does not contact the cluster.
func NewShards(node Node, path string, count int, opts ...Option) *Shards {
	return &Shards{count: count, queue: queue{node: node, path: path, options: newOptions(opts),
		recipe: "shards"}}
}

// Join makes the caller a member until ctx is done. For each shard that the member acquires, it
// calls the callback own in a separate goroutine. The weight is the member's relative share of the
// shards; a member with weight 0 gets none.
//
// The callback's context is canceled when the shard is reassigned or lost, before another member
// can own it. The callback must then return: the shard is handed over only after it has returned or
// the session has ended. If it returns early, the shard is released and acquired again after a
// pause of up to one second. It is passed the shard's fencing token; see [Held.Token].
//
// With [Healthy], the check runs once for the whole member. After the given number of consecutive
// failures, the member gives up all its shards. It gets none until the check has passed as often.
// A callback that then does not return loses its shard after one session timeout, as in a crash.
//
// If the session is lost, Join rejoins with a new one. After ctx is done, Join returns nil once all
// callbacks have returned and all shards have been released or lost. It returns an error only for
// permanent failures, such as [ErrShardMismatch].
func (s *Shards) Join(
	ctx context.Context, weight int, own func(ctx context.Context, shard int, token int64),
) error {
	if s.count < 1 || s.count > MaxShards || weight < 0 || weight > MaxWeight {
		return fmt.Errorf("join %s: %w: %d shards, weight %d: want 1 to %d shards and a weight from 0 to %d", s.queue.path, tiers.ErrBadArguments, s.count, weight, MaxShards,
			MaxWeight)
	}
	if s.queue.keep > 0 && len(s.queue.identifier) == 0 {
		return fmt.Errorf("join %s: %w: KeepShards needs an Identifier", s.queue.path,
			tiers.ErrBadArguments)
	}
	q := &s.queue
	err := sharding.NewMember(sharding.Config{
		Path: q.path,
		Layout: &sharding.Lists{
			Path: q.path, Count: s.count, Name: string(q.identifier), Keep: q.keep,
		},
		Weight: weight,
		Health: sharding.Health{
			Check: q.policy.check, Interval: q.policy.every, Threshold: q.policy.failures,
		},
		Session: q.session,
		Campaign: func(ctx context.Context, path string) (sharding.Lock, error) {
			return NewElection(q.node, path).Campaign(ctx, q.identifier)
		},
		Own: func(ctx context.Context, task *sharding.Task) error {
			return s.ownShard(ctx, task.Shard, own)
		},
		Lost: s.lostError,
	}).Run(ctx)
	if err != nil {
		return fmt.Errorf("join %s: %w", q.path, err)
	}
	return nil
}

// ownShard acquires a shard's lock, runs the application's callback once and releases the lock.
func (s *Shards) ownShard(
	ctx context.Context, shard int, own func(context.Context, int, int64),
) error {
	q := s.queue
	q.path = sharding.LockPath(q.path, shard)
	q.name, q.predecessor = q.options.mutexName, mutexPredecessor
	q.policy.check = nil // the member runs it once for all shards
	held, err := q.take(ctx)
	if err != nil {
		return err
	}
	// Release blocks at most until the session ends, which also frees the lock.
	defer func() { _ = held.Release(context.WithoutCancel(ctx)) }()
	both, stop := leasectx.Join(held.Context(), ctx)
	defer stop()
	// Give up the shard of an unhealthy member even if its callback hangs.
	var watchdog sync.WaitGroup
	defer watchdog.Wait()
	running, returned := context.WithCancel(held.Context())
	defer returned()
	watchdog.Go(func() {
		select {
		case <-running.Done():
		case <-ctx.Done():
			lost, ok := errors.AsType[*LostError](context.Cause(ctx))
			if ok && lost.Reason == Unhealthy && lost.Path == s.queue.path &&
				retry.Sleep(running, held.claim.session.Timeout()) == nil {
				_ = held.Release(running) // continues in the background
			}
		}
	})
	if both.Err() == nil {
		own(both, shard, held.Token())
	}
	return nil
}

// lostError converts a failure of this process, such as a failed health check, to the error with
// which its shards' contexts are canceled.
func (s *Shards) lostError(cause error) error {
	if unhealthy := (*sharding.UnhealthyError)(nil); errors.As(cause, &unhealthy) {
		return &LostError{Path: s.queue.path, Reason: Unhealthy, Cause: unhealthy.Err}
	}
	return fmt.Errorf("%s: %w: %w", s.queue.path, ErrLost, cause)
}

// Owner returns the current owner of a shard, using a linearizable read. The Data field holds the
// owner's [Identifier]. Owner fails with [ErrNoOwner] if the shard has no owner.
func (s *Shards) Owner(ctx context.Context, shard int) (Leader, error) {
	session, err := s.queue.session(ctx)
	var owner Leader
	if err == nil {
		owner, err = firstContender(ctx, steps.Consistent(session.Tier()),
			sharding.LockPath(s.queue.path, shard), nil)
	}
	if err == nil && owner.None() {
		err = ErrNoOwner
	}
	if err != nil {
		return Leader{}, fmt.Errorf("shard %d of %s: %w", shard, s.queue.path, err)
	}
	return owner, nil
}

// KeepShards reserves the shards of a [Shards] member for a grace period after it leaves or loses
// its session. If the member rejoins in time, it gets the same shards back and no other shard
// moves, so a rolling restart causes no rebalancing. The shards have no owner in the meantime, and
// are reassigned when the grace period ends.
//
// Each member needs a unique [Identifier], by which it is recognized, and all members must use the
// same grace period. To leave permanently, a member should first rejoin with weight 0, which
// reassigns its shards immediately.
//
// The member that assigns the shards measures the grace period from the moment it notices the
// absence. If another member takes over that role, the period restarts.
func KeepShards(grace time.Duration) Option {
	return func(o *options) { o.keep = max(grace, 0) }
}
