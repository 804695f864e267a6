package lock

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// MaxShards and MaxWeight limit the number of shards and a member's weight in [Shards].
const (
	MaxShards = 10_000
	MaxWeight = 1_000_000
)

// ErrNoOwner is returned by [Shards.Owner] for a shard that currently has no owner.
var ErrNoOwner = errors.New("shard has no owner")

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
type Shards struct {
	queue queue
	count int
}

// NewShards returns a set of count shards, numbered from 0, at path. All members must use the same
// count, which is at most [MaxShards]. NewShards does not contact the cluster.
func NewShards(node Node, path string, count int, opts ...Option) *Shards {
	return &Shards{count: count, queue: queue{node: node, path: path, options: newOptions(opts),
		recipe: "shards"}}
}

// Join makes the caller a member until ctx is done. It calls own in a separate goroutine for each
// shard that the member acquires. weight is the member's relative share of the shards; a member
// with weight 0 gets none.
//
// The context passed to own is canceled when the shard is reassigned or lost, before another member
// can own it. own must then return: the shard is handed over only after own has returned or the
// session has ended. If own returns early, the shard is released and acquired again after a pause
// of up to one second. token is the shard's fencing token; see [Held.Token].
//
// If the session is lost, Join rejoins with a new one. After ctx is done, Join returns nil once all
// calls to own have returned and all shards have been released or lost. It returns an error only
// for permanent failures.
func (s *Shards) Join(
	ctx context.Context, weight int, own func(ctx context.Context, shard int, token int64),
) error {
	if s.count < 1 || s.count > MaxShards || weight < 0 || weight > MaxWeight {
		return fmt.Errorf("join %s: %w: %d shards, weight %d: want 1 to %d shards and a "+
			"weight from 0 to %d", s.queue.path, tiers.ErrBadArguments, s.count, weight, MaxShards,
			MaxWeight)
	}
	if s.queue.keep > 0 && len(s.queue.identifier) == 0 {
		return fmt.Errorf("join %s: %w: KeepShards needs an Identifier", s.queue.path,
			tiers.ErrBadArguments)
	}
	var running sync.WaitGroup
	defer running.Wait()
	inner, stop := context.WithCancel(ctx)
	defer stop()
	running.Go(func() { s.lead(inner) })
	err := s.queue.retryWithSession(ctx, func(session *session.Session) error {
		return s.member(ctx, session,
			weight, own)
	})
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("join %s: %w", s.queue.path, err)
}

// Owner returns the current owner of a shard, using a linearizable read. The Data field holds the
// owner's [Identifier]. Owner fails with [ErrNoOwner] if the shard has no owner.
func (s *Shards) Owner(ctx context.Context, shard int) (Leader, error) {
	session, err := s.queue.session(ctx)
	var owner Leader
	if err == nil {
		owner, err = firstContender(ctx, session.Tier(), s.lockPath(shard), nil)
	}
	if err == nil && owner.None() {
		err = ErrNoOwner
	}
	if err != nil {
		return Leader{}, fmt.Errorf("shard %d of %s: %w", shard, s.queue.path, err)
	}
	return owner, nil
}

func (s *Shards) membersPath() string { return s.queue.path + "/members" }

func (s *Shards) lockPath(shard int) string {
	return s.queue.path + "/shards/" +
		strconv.Itoa(shard)
}

// member registers a member in the given session and runs it until the session ends or ctx is done.
func (s *Shards) member(ctx context.Context, session *session.Session, weight int,
	own func(context.Context, int, int64)) error {
	if k := session.Tier().Contract(s.queue.path); !k.Multi || !k.Conditional {
		return &tiers.ContractError{Tier: k.Tier, Path: s.queue.path, What: "shards",
			Hint: "route the path to the strong tier"}
	}
	id := newID()
	data := target{Weight: weight, Name: string(s.queue.identifier)}.encode()
	c := newClaim(session, s.membersPath(), id, s.queue.policy, ephemeral(s.membersPath(), id, data,
		tiers.Ephemeral))
	err := c.enter(ctx)
	if err == nil {
		err = s.work(ctx, c, own)
	}
	lost := ctx.Err() == nil && c.ctx.Err() != nil
	c.leave(context.WithoutCancel(ctx)) // blocks at most until the session ends
	if lost {
		// Report the lost membership as an expired session, so that the caller rejoins.
		return fmt.Errorf("%w: %w", tiers.ErrSessionExpired, err)
	}
	return err
}

// work runs the shards assigned to the member until its claim ends or ctx is done.
func (s *Shards) work(ctx context.Context, c *claim, own func(context.Context, int, int64)) error {
	here, stop := joinContexts(ctx, c.ctx)
	w := &worker{shards: s, own: own, ctx: here, at: make(map[int]context.CancelFunc)}
	err := w.follow(here, c)
	stop()
	// Deregister before waiting for the callbacks, so that reassignment can start. The new owners
	// wait for this member's shard locks.
	c.leave(context.WithoutCancel(ctx))
	w.running.Wait()
	return err
}

// worker runs the shards of one member. Only the goroutine that runs follow accesses its map.
type worker struct {
	shards  *Shards
	own     func(context.Context, int, int64)
	ctx     context.Context
	at      map[int]context.CancelFunc // cancels each shard that is owned or being acquired
	running sync.WaitGroup
}

// follow watches the member's znode and applies each new assignment, until ctx is done.
func (w *worker) follow(ctx context.Context, c *claim) error {
	wake := notify.NewSignal()
	defer c.tier.Unwatch(wake, "", tiers.ScopeAny)
	loop := notify.Loop{Wake: wake, Retryable: steps.Retryable}
	return loop.Run(ctx, func() (bool, error) {
		view, err := c.tier.Read(ctx, tiers.Query{
			Path: c.path(), Want: tiers.WantData, Watch: &tiers.WatchSpec{Watcher: wake,
				Scope: tiers.ScopeData}})
		if errors.Is(err, tiers.ErrNoNode) {
			c.lose(Deleted, nil)
		}
		if err != nil || ctx.Err() != nil {
			return false, err
		}
		to, err := decodeTarget(view.Data)
		if err == nil {
			w.applyAssignment(to.Shards)
		}
		return false, err
	})
}

// applyAssignment starts a goroutine for each newly assigned shard and cancels the shards that are
// no longer assigned.
func (w *worker) applyAssignment(shards []int) {
	wanted := make(map[int]bool, len(shards))
	for _, shard := range shards {
		wanted[shard] = true
		if w.at[shard] == nil {
			ctx, cancel := context.WithCancel(w.ctx)
			w.at[shard] = cancel
			w.running.Go(func() { w.ownShard(ctx, shard) })
		}
	}
	for shard, cancel := range w.at {
		if !wanted[shard] {
			cancel()
			delete(w.at, shard)
		}
	}
}

// ownShard repeatedly acquires a shard's lock and runs the callback, until ctx is done.
func (w *worker) ownShard(ctx context.Context, shard int) {
	q := w.shards.queue
	q.path, q.name, q.predecessor = w.shards.lockPath(shard), q.options.mutexName, mutexPredecessor
	m := &Mutex{q}
	var backoff retry.Backoff
	for ctx.Err() == nil {
		if held, err := m.Acquire(ctx); err == nil {
			w.work(ctx, shard, held)
		}
		_ = backoff.Wait(ctx) // pause after a failed acquisition or an early return of own
	}
}

// work calls own once and then releases the shard's lock.
func (w *worker) work(ctx context.Context, shard int, held *Held) {
	// Release blocks at most until the session ends, which also frees the lock.
	defer func() { _ = held.Release(context.WithoutCancel(ctx)) }()
	both, stop := joinContexts(held.Context(), ctx)
	defer stop()
	if both.Err() == nil {
		w.own(both, shard, held.Token())
	}
}
