package sharding

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Layout stores the members of a group and their assignments.
type Layout interface {
	// verify returns ErrMismatch unless this member's shard configuration, such as the shard count,
	// matches the stored one. If it succeeds, the caller must call release after leaving the group.
	verify(ctx context.Context, s *session.Session) (release func(), err error)
	// registration returns the ephemeral znode that represents a member.
	registration(id string, weight int, unhealthy bool, stalled []int) (path string, data []byte)
	// follow passes a member's assignments to its worker, until ctx is done or an error occurs.
	follow(ctx context.Context, w *worker) error
	electionPath() string
	// coordinate assigns shards, until ctx is done or an error occurs.
	coordinate(ctx context.Context, t term) error
}

// Config configures a [Member]. The locks are supplied by the caller, because package lock imports
// this package.
type Config struct {
	Path     string
	Layout   Layout
	Endpoint Endpoint // published for each shard of which the member is a warm secondary
	Weight   int
	Health   Health
	Logger   *slog.Logger

	Session func(context.Context) (*session.Session, error)
	// Campaign acquires the mutex at path, which makes the member the coordinator.
	Campaign func(ctx context.Context, path string) (Lock, error)
	// Replica, if not nil, runs while the member has any role for a shard. It calls ready once the
	// member could become the primary.
	Replica func(ctx context.Context, shard int, ready func())
	// Own acquires the mutex at LockPath, acts as the primary until ctx is done, and releases the
	// mutex. id identifies the member's current registration.
	Own func(ctx context.Context, id string, shard int) error

	// Moved is the context.Cause that the Own and Replica callbacks see when their shard is
	// reassigned to another member. It may be nil.
	Moved error
	// Lost converts a failure, such as a lost session or a failed health check, to the
	// context.Cause that the canceled callbacks see.
	Lost func(error) error
}

// Member is one participant in a group. Its methods are safe for concurrent use.
type Member struct {
	cfg  Config
	wake notify.Signal // the weight, the stalls or the registration have changed

	mu        sync.Mutex    // guards the fields below
	changed   chan struct{} // closed and replaced by each update
	weight    int
	published int         // the weight in the registration, or unpublished
	replicas  map[int]int // the number of goroutines, by shard, that may be running a callback
	stalls    stalls
	illness   error       // nil while the member is healthy
	rejoin    func(error) // ends the current registration; nil before the first one
	exited    error       // why Run returned; nil until then
}

const unpublished = -1

var (
	errDeregistered = errors.New("the member's znode was deleted")
	errRecovered    = errors.New("the health check passes again")
)

// NewMember returns a member that joins its group when Run is called.
func NewMember(cfg Config) *Member {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Member{cfg: cfg, wake: notify.NewSignal(), changed: make(chan struct{}),
		weight: cfg.Weight, published: unpublished, replicas: make(map[int]int)}
}

// Run keeps the member in its group, across session losses, until ctx is done or a permanent error
// occurs. It returns that error, or nil, once all callbacks have returned.
func (m *Member) Run(ctx context.Context) error {
	var monitor sync.WaitGroup
	defer monitor.Wait()
	inner, stop := context.WithCancel(ctx)
	defer stop()
	if m.cfg.Health.Check != nil {
		monitor.Go(func() { m.cfg.Health.monitor(inner, m.setIllness) })
	}
	retryable := func(err error) bool {
		return steps.Retryable(err) || errors.Is(err, tiers.ErrSessionExpired)
	}
	err := retry.Do(ctx, retryable, func() error {
		s, err := m.cfg.Session(ctx)
		if err != nil {
			return err
		}
		if err = m.runSession(ctx, s); s.Context().Err() != nil {
			// If the node was closed, the next call to Session reports that.
			m.cfg.Logger.Warn("shard member lost its session", "cause", context.Cause(s.Context()))
			return tiers.ErrSessionExpired
		}
		return err
	})
	if ctx.Err() != nil {
		m.update(func() { m.exited = tiers.ErrClosed })
		return nil
	}
	m.update(func() { m.exited = err })
	return err
}

// runSession participates in the group until the session ends, ctx is done or an error occurs.
func (m *Member) runSession(ctx context.Context, s *session.Session) error {
	if k := s.Tier().Contract(m.cfg.Path); !k.Linearizable || !k.Sequential || !k.Ephemeral ||
		!k.Multi || !k.Conditional {
		return &tiers.ContractError{Tier: k.Tier, Path: m.cfg.Path, What: "shards",
			Hint: "route the path to the strong tier"}
	}
	inSession, stop := steps.JoinContexts(ctx, s.Context())
	defer stop()
	// Verify the shard configuration first: a member that disagrees with the stored one, for
	// example on the shard count, must not become the coordinator.
	release, err := m.cfg.Layout.verify(inSession, s)
	if err != nil {
		return err
	}
	defer release()
	var campaign sync.WaitGroup
	defer campaign.Wait()
	defer stop()
	campaign.Go(func() { m.lead(inSession, s) })
	var unhealthy *UnhealthyError
	return retry.Do(inSession, func(err error) bool {
		return errors.Is(err, errDeregistered) || errors.Is(err, errRecovered) ||
			errors.As(err, &unhealthy)
	}, func() error { return m.register(ctx, s) })
}

// register registers the member under a new ID and runs its shards. It returns the reason why the
// registration ended. A change of health ends it, because a coordinator of release 0.2.0 notices
// new members but not new weights.
func (m *Member) register(ctx context.Context, s *session.Session) error {
	ended, end := context.WithCancelCause(s.Context())
	defer end(nil)
	var weight int
	var unhealthy bool
	m.update(func() { weight, unhealthy, m.rejoin = m.weight, m.illness != nil, end })
	defer m.update(func() { m.published = unpublished })
	active, stop := steps.JoinContexts(ended, ctx)
	defer stop()

	id := rand.Text()
	path, data := m.cfg.Layout.registration(id, weight, unhealthy, nil)
	znode := &ephemeral{session: s, path: path}
	defer znode.remove()
	err := znode.create(active, data)
	if errors.Is(err, tiers.ErrNoNode) {
		if err = steps.MakeAll(active, s.Tier(), steps.Parent(path)); err == nil {
			err = znode.create(active, data)
		}
	}
	if active.Err() != nil {
		return context.Cause(active)
	} else if err != nil {
		return err
	}

	w := newWorker(ctx, m, s, id)
	var loops sync.WaitGroup
	fail := func(err error) {
		if active.Err() == nil {
			end(err)
		}
	}
	loops.Go(func() { fail(m.cfg.Layout.follow(active, w)) })
	loops.Go(func() { fail(m.maintain(active, znode, id, weight, unhealthy)) })
	<-active.Done()
	// If the registration fails while the shards are stopping gracefully, cancel all their
	// callbacks immediately.
	defer context.AfterFunc(ended, func() { w.abort(m.cfg.Lost(context.Cause(ended))) })()
	loops.Wait()
	// Deregister before waiting for the callbacks, so that reassignment can start. The new
	// primaries wait for this member's locks.
	znode.remove()
	w.wait()
	return context.Cause(active)
}

// maintain keeps the member's registration znode up to date with its weight and with the shards
// that it failed to start in time. It returns errDeregistered if the znode is deleted.
func (m *Member) maintain(
	ctx context.Context, znode *ephemeral, id string, written int, unhealthy bool,
) error {
	t := znode.session.Tier()
	defer t.Unwatch(m.wake, "", tiers.ScopeAny)
	expiry := time.AfterFunc(MaxTimeout, m.wake.Set)
	defer expiry.Stop()
	var writtenStalls []int
	loop := notify.Loop{Wake: m.wake, Retryable: steps.Retryable}
	err := loop.Run(ctx, func() (bool, error) {
		_, err := t.Read(ctx, tiers.Query{Path: znode.path, Want: tiers.WantStat,
			Watch: &tiers.WatchSpec{Watcher: m.wake, Scope: tiers.ScopeData}})
		if err != nil {
			return false, err
		}
		var weight int
		var stalled []int
		var next time.Time
		m.update(func() {
			stalled, next = m.stalls.current(time.Now())
			if weight = m.weight; weight != written {
				m.published, written = unpublished, unpublished
			}
		})
		if !next.IsZero() {
			expiry.Reset(time.Until(next))
		}
		if written == unpublished || !slices.Equal(stalled, writtenStalls) {
			written = unpublished // a failed write may have been applied
			_, data := m.cfg.Layout.registration(id, weight, unhealthy, stalled)
			if err := znode.submit(ctx, setOp(znode.path, data)); err != nil {
				return false, err
			}
			written, writtenStalls = weight, stalled
		}
		m.update(func() { m.published = written })
		return false, nil
	})
	if errors.Is(err, tiers.ErrNoNode) {
		return errDeregistered
	}
	return err
}

// setIllness records a change of the member's health. cause is nil if it has recovered.
func (m *Member) setIllness(cause error) {
	reason := errRecovered
	if cause != nil {
		reason = &UnhealthyError{cause}
		m.cfg.Logger.Warn("shard member is unhealthy and gives up its shards", "cause", cause)
	} else {
		m.cfg.Logger.Info("shard member is healthy again")
	}
	m.update(func() {
		if m.illness = cause; m.rejoin != nil {
			m.rejoin(reason)
		}
	})
}

// SetWeight changes the weight, which only the [Records] layout supports. It returns once the
// cluster has the latest weight.
func (m *Member) SetWeight(ctx context.Context, weight int) error {
	if weight < 0 || weight > MaxWeight {
		return fmt.Errorf("%w: weight %d: want 0 to %d", tiers.ErrBadArguments, weight, MaxWeight)
	}
	m.update(func() { m.weight = weight })
	m.wake.Set()
	return m.AwaitRegistered(ctx)
}

// AwaitRegistered blocks until the member is registered with its current weight.
func (m *Member) AwaitRegistered(ctx context.Context) error {
	return m.await(ctx, func() bool { return m.published == m.weight })
}

// AwaitIdle blocks until the member runs no shard.
func (m *Member) AwaitIdle(ctx context.Context) error {
	return m.await(ctx, func() bool { return len(m.replicas) == 0 })
}

// Running returns the shards that the member runs, in order.
func (m *Member) Running() []int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.replicas))
}

// countReplica records the start (1) or the end (-1) of a shard's goroutine.
func (m *Member) countReplica(shard, change int) {
	m.update(func() {
		if m.replicas[shard] += change; m.replicas[shard] == 0 {
			delete(m.replicas, shard)
		}
	})
}

// update calls change with m.mu held, and wakes the callers of await.
func (m *Member) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	close(m.changed)
	m.changed = make(chan struct{})
}

// await blocks until condition, which is called with m.mu held, returns true. It fails if ctx is
// done or Run has returned.
func (m *Member) await(ctx context.Context, condition func() bool) error {
	for {
		m.mu.Lock()
		met, exited, changed := condition(), m.exited, m.changed
		m.mu.Unlock()
		if met || exited != nil {
			return exited
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
