package lock

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// MaxCapacity is the maximum capacity of a [Semaphore]. It is limited because each permit is a
// znode.
const MaxCapacity = 10_000

// CapacityError indicates that the capacity passed to [NewSemaphore] differs from the capacity
// stored in the semaphore's znode.
type CapacityError struct {
	Path       string
	Here, Kept int // the caller's capacity and the stored capacity
}

func (e *CapacityError) Error() string {
	return fmt.Sprintf("semaphore %s: requested capacity %d does not match the stored capacity %d",
		e.Path, e.Here, e.Kept)
}

// Semaphore is a distributed weighted semaphore with a fixed number of permits, its capacity. It is
// fair: requests are served in arrival order, so small requests cannot starve a large one.
//
// A Semaphore keeps no local state and is safe for concurrent use; each acquisition is a separate
// contender.
//
// The default layout is that of kazoo's Semaphore: each permit is an ephemeral child of the path,
// the path's data is the capacity, and contenders queue at a [Mutex] whose path has the suffix
// "-__lock__". With [CuratorNames], the layout is that of Curator's InterProcessSemaphoreV2:
// permits are under path/leases, the queue is under path/locks, and the capacity is not stored, so
// all clients must agree on it. In both layouts, a weight of n takes n permits. Other children,
// such as locks below the path, do not count as permits.
type Semaphore struct {
	node     Node
	path     string
	capacity int
	options
	pool string // parent znode of the permits
	turn queue
}

// NewSemaphore returns the semaphore at path. It does not contact the cluster.
func NewSemaphore(node Node, path string, capacity int, opts ...Option) *Semaphore {
	o := newOptions(opts)
	s := &Semaphore{node: node, path: path, capacity: capacity, options: o, pool: path}
	turns := path + "-__lock__"
	if o.curator {
		s.pool, turns = path+"/leases", path+"/locks"
	}
	o.policy = policy{} // the yield policy applies to the permits, not to the queue's mutex
	// kazoo's layout is permanent: it stores the capacity, and Survey recognizes it by its queue.
	s.turn = queue{node: node, path: turns, options: o, recipe: "a semaphore", name: o.mutexName,
		predecessor: mutexPredecessor, keepDir: !o.curator}
	return s
}

// Acquire blocks until the caller holds weight permits, which are acquired and released together.
// Cancellation and retries work as in [Mutex.Acquire].
//
// The token is greater than those of all earlier grants. Because a semaphore has concurrent
// holders, the token orders the grants but does not imply that earlier holders have finished.
//
// Acquire fails with tiers.ErrBadArguments if weight is not between 1 and the capacity, and with a
// [*CapacityError] if the stored capacity differs from the caller's.
func (s *Semaphore) Acquire(ctx context.Context, weight int) (*Held, error) {
	held, err := s.acquire(ctx, weight, s.turn.take, true)
	if err != nil {
		return nil, fmt.Errorf("semaphore %s: %w", s.path, err)
	}
	return held, nil
}

// TryAcquire is like Acquire, but fails with [ErrHeld] if too few permits are free or other
// contenders are waiting for permits. Concurrent calls take turns. If an earlier contender has
// crashed during its turn, TryAcquire fails with ErrHeld after about two seconds.
func (s *Semaphore) TryAcquire(ctx context.Context, weight int) (*Held, error) {
	try := func(ctx context.Context) (*Held, error) { return s.tryTurn(ctx, weight) }
	held, err := s.acquire(ctx, weight, try, false)
	if err != nil {
		return nil, fmt.Errorf("semaphore %s: %w", s.path, err)
	}
	return held, nil
}

func (s *Semaphore) acquire(
	ctx context.Context, weight int, turn func(context.Context) (*Held, error), wait bool,
) (*Held, error) {
	if s.capacity < 1 || s.capacity > MaxCapacity || weight < 1 || weight > s.capacity {
		return nil, fmt.Errorf("%w: weight %d, capacity %d: want 1 <= weight <= capacity <= %d",
			tiers.ErrBadArguments, weight, s.capacity, MaxCapacity)
	}
	if err := steps.CheckPath(s.path); err != nil {
		return nil, err
	}
	var backoff retry.Backoff
	for {
		held, err := s.acquirePermitsLocked(ctx, weight, turn, wait)
		lost := errors.Is(err, ErrLost) ||
			errors.Is(err, tiers.ErrSessionExpired) && !errors.Is(err, tiers.ErrClosed)
		// If the queue's mutex or the session was lost before the permits were granted, start over.
		if err == nil {
			return held, nil
		} else if !lost || ctx.Err() != nil || backoff.Wait(ctx) != nil {
			return nil, ctxerr.Add(ctx, err)
		}
	}
}

// acquirePermitsLocked acquires the permits while holding the semaphore's internal mutex, which
// prevents other contenders from acquiring permits at the same time.
func (s *Semaphore) acquirePermitsLocked(
	ctx context.Context, weight int, turn func(context.Context) (*Held, error), wait bool,
) (*Held, error) {
	mine, err := turn(ctx)
	if err != nil {
		return nil, err
	}
	// Ignore an error from releasing the semaphore's internal mutex, because the release is then
	// retried in the background.
	defer func() { _ = mine.Release(ctx) }()
	work, stop := joinContexts(ctx, mine.Context())
	defer stop()
	session := mine.claim.session
	if c := session.Tier().Contract(s.pool); !c.Multi || !c.Conditional {
		return nil, &tiers.ContractError{Tier: c.Tier, Path: s.pool, What: "a semaphore",
			Hint: "route the path to the strong tier"}
	}
	// The reads below need not contact the leader. Earlier contenders created their permits before
	// they released the semaphore's mutex, so the replica that granted the mutex has them all. From
	// then on it can only overestimate the permits in use.
	granted := mine.claim.listed
	if !s.curator {
		if err := s.checkCapacity(work, session.Tier(), granted); err != nil {
			return nil, err
		}
	}
	if err := s.awaitPermits(work, mine.claim, weight, wait); err != nil {
		return nil, err
	}
	permits := s.permits(session, mine, weight)
	if err = permits.enter(work); err == nil {
		var held *Held
		if held, err = permits.hold(); err == nil {
			return held, nil
		}
	}
	permits.leave(ctx)
	return nil, err
}

// permits prepares the request that creates one znode per permit. Its transaction also checks that
// this process still holds the semaphore's internal mutex, which it may have lost while it was
// paused.
func (s *Semaphore) permits(session *session.Session, turn *Held, weight int) *claim {
	prefix, mode := newID(), tiers.Ephemeral
	if s.curator {
		prefix, mode = curatorName(prefix, "lease-"), tiers.EphemeralSequential
	}
	ops := []tiers.Op{{Kind: tiers.OpCheck, Path: turn.Path(), Version: tiers.AnyVersion}}
	for i := range weight {
		name := prefix
		if i > 0 && !s.curator {
			name += "-" + strconv.Itoa(i)
		}
		ops = append(ops, ephemeral(s.pool, name, s.identifier, mode))
	}
	return newClaim(session, s.pool, prefix, s.policy, ops...)
}

// checkCapacity compares s.capacity with the stored capacity, and stores it if the znode is
// missing. Like kazoo, it ignores stored data that is not a number.
func (s *Semaphore) checkCapacity(ctx context.Context, t tiers.Tier, granted tiers.Zxid) error {
	var backoff retry.Backoff
	for local := true; ; local = false { // a repeated read must see the znode created below
		view, err := t.Read(ctx, tiers.Query{Path: s.path, Want: tiers.WantData, AtLeast: granted,
			Prefix: local})
		if err == nil {
			if kept, err := strconv.Atoi(string(view.Data)); err == nil && kept != s.capacity {
				return &CapacityError{Path: s.path, Here: s.capacity, Kept: kept}
			}
			return nil
		}
		if errors.Is(err, tiers.ErrNoNode) {
			if err = s.createCapacityZnode(ctx, t); err == nil {
				continue
			}
		}
		if ctx.Err() != nil {
			return ctxerr.Of(ctx)
		} else if !steps.Retryable(err) {
			return err
		} else if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// createCapacityZnode creates the semaphore's znode, with the capacity as its data, if it is
// missing.
func (s *Semaphore) createCapacityZnode(ctx context.Context, t tiers.Tier) error {
	return steps.EnsureShared(ctx, t, s.path, []byte(strconv.Itoa(s.capacity)))
}
