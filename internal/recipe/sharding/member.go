package sharding

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// ErrMoved is the context.Cause that callbacks see when their shard is reassigned to another member.
var ErrMoved = errors.New("the shard has moved")

// Lost converts a failure, such as a lost session or a failed health check, to the context.Cause
// that the canceled callbacks see.
func Lost(cause error) error { return fmt.Errorf("%w: %w", lock.ErrLost, cause) }

// Config configures a [Member].
type Config struct {
	Group
	Node   lock.Node
	Self   Record // the member's endpoint, limits and initial weight
	Health Health
	Logger *slog.Logger

	// Replica, if not nil, runs while the member has any role for a shard, and continues when the
	// session is lost. It calls ready once the member could become the primary. It must
	// return an error if it returns before ctx is done. To withdraw a failed copy before it
	// returns, it calls cancel, which cancels ctx.
	Replica func(ctx context.Context, shard int, ready func(), cancel context.CancelCauseFunc) error
	// Own acquires the mutex at LockPath, acts as the primary until ctx is done, and releases the
	// mutex. It is called again with the same task if it returns early.
	Own func(ctx context.Context, task *Task) error
}

// Member is one participant in a group. Its methods are safe for concurrent use.
type Member struct {
	logs    *logqueue.Log // provides cfg.Logger
	cfg     Config
	process string        // the prefix of its registrations' IDs
	wake    notify.Signal // the registration may need an update
	// delays has the last failure to register the member or to update its registration.
	delays retry.Monitor

	// Run owns these fields.
	hasRegistered bool
	verified      bool // the group has had cfg.Spec

	mu        sync.Mutex    // guards the fields below
	changed   chan struct{} // closed and replaced by each update
	weight    int
	published int // the weight in the registration, or unpublished
	replicas  map[int]*replica
	failures  failures
	probed    string
	checked   bool    // the member's health is known
	healthErr error   // nil while the member is healthy
	worker    *worker // the current registration's, or nil
	seated    *worker // the same, once its assignments are complete
	ready     bool    // see ReadyErr
	exited    error   // why Run returned; nil until then
	// These record whether any load has ever succeeded, and whether any has missed its deadline.
	hasLoaded, missedLoad bool
}

const unpublished = -1

// NewMember returns a member that joins its group when Run is called.
func NewMember(cfg Config) *Member {
	logs := logqueue.Open(cfg.Logger)
	cfg.Logger = logs.Logger
	return &Member{cfg: cfg, logs: logs, process: rand.Text(), wake: notify.NewSignal(),
		changed: make(chan struct{}), weight: cfg.Self.Weight, published: unpublished,
		replicas: make(map[int]*replica), failures: newFailures(),
		checked: cfg.Health.Check == nil}
}

// Run keeps the member in its group, across session losses, until ctx is done or a permanent error
// occurs. It returns that error, or nil, once all callbacks have returned.
func (m *Member) Run(ctx context.Context) error {
	defer m.logs.Close(context.WithoutCancel(ctx))
	var monitor sync.WaitGroup
	defer monitor.Wait()
	inner, stop := context.WithCancel(ctx)
	defer stop()
	if m.cfg.Health.Check != nil {
		monitor.Go(func() { m.cfg.Health.monitor(inner, m.setHealthErr) })
	}
	// ErrNoNode means that the registration or the group was deleted. Joining recreates both.
	retryable := func(err error) bool {
		return retry.Recoverable(err) || errors.Is(err, tiers.ErrNoNode)
	}
	err := retry.Do(m.delays.Attach(ctx), retryable, func() error {
		if err := m.await(ctx, func() bool { return m.checked }); err != nil {
			return err
		}
		s, err := m.cfg.Node.Session(ctx)
		if err != nil {
			return err
		}
		err = m.runSession(ctx, s)
		if s.Context().Err() != nil {
			// If the node was closed, the next call to Session reports that.
			m.cfg.Logger.Warn("shard member lost its session", "cause", context.Cause(s.Context()))
			return tiers.ErrSessionExpired
		} else if errors.Is(err, tiers.ErrNoNode) {
			m.cfg.Logger.Warn("shard group or registration was deleted; joining again")
		}
		return err
	})
	if ctx.Err() != nil {
		m.stopReplicas(ErrMoved)
		m.update(func() { m.exited = tiers.ErrClosed })
		return nil
	}
	m.stopReplicas(Lost(err))
	m.update(func() { m.exited = err })
	return err
}

// runSession participates in the group until the session ends, ctx is done or an error occurs.
func (m *Member) runSession(ctx context.Context, s *session.Session) error {
	k := steps.Consistent(s.Tier()).Contract(m.cfg.Path)
	if !k.Linearizable || !k.Sequential || !k.Ephemeral || !k.Multi || !k.Conditional {
		return &tiers.ContractError{Tier: k.Tier, Path: m.cfg.Path, What: "shards",
			Hint: "route the path to the strong tier, or to the readonly one"}
	}
	inSession, stop := leasectx.Join(ctx, s.Context())
	defer stop()
	// Verify the shard configuration first: a member that disagrees with the stored one, for
	// example on the shard count, must not become the coordinator.
	if err := m.verifySpec(m.delays.Attach(inSession), s); err != nil {
		return err
	}
	var campaign sync.WaitGroup
	defer campaign.Wait()
	defer stop()
	campaign.Go(func() { m.lead(inSession, s) })
	return m.register(ctx, s)
}

// register registers the member under a new ID and runs its shards. It returns the reason why the
// registration ended.
func (m *Member) register(ctx context.Context, s *session.Session) error {
	ended, end := context.WithCancelCause(s.Context())
	defer end(nil)
	active, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(ended, func() { stop(Lost(context.Cause(ended))) })()

	w := newWorker(active, m, s, m.process+"-"+rand.Text()[:8])
	var status report
	m.update(func() {
		status, _ = m.report()
		m.worker = w
		w.setHealthErr(m.healthErr)
	})
	znode := &ephemeral{session: s, path: m.cfg.instancePath(w.id)}
	err := w.adopt()
	if err == nil {
		err = znode.ensure(m.delays.Attach(active), m.registration(status))
	}
	fail := func(err error) {
		if active.Err() == nil {
			end(err)
		}
	}
	if err == nil {
		var loops sync.WaitGroup
		if !m.hasRegistered {
			loops.Go(func() { m.warnIfDrained(active, s.Tier()) })
		}
		m.hasRegistered = true
		loops.Go(func() { fail(w.follow(active)) })
		loops.Go(func() { fail(m.maintain(m.delays.Attach(active), znode, status)) })
		loops.Wait()
	} else {
		fail(err)
	}
	m.update(func() { m.published, m.worker, m.seated = unpublished, nil, nil })
	if ctx.Err() != nil {
		m.depart(s, w.id)
	}
	// Deregister before waiting for the callbacks, so that reassignment can start. The new
	// primaries wait for this member's locks.
	znode.remove()
	w.wait()
	return cmp.Or(ctxerr.Of(ctx), context.Cause(ended))
}

// report returns the member's current status, and the time at which it changes by itself, or zero.
// The caller must hold m.mu.
func (m *Member) report() (r report, expiry time.Time) {
	r = report{Process: m.process, Weight: m.weight, Unhealthy: m.healthErr != nil, Probed: m.probed}
	expiry = m.failures.report(&r, time.Now())
	return r, expiry
}

// maintain keeps the member's registration up to date, starting from the status with which it was
// created. It fails with tiers.ErrNoNode if the znode is deleted.
func (m *Member) maintain(ctx context.Context, znode *ephemeral, status report) error {
	t := steps.Consistent(znode.session.Tier())
	defer t.Unwatch(m.wake, "", tiers.ScopeAny)
	expiry := time.AfterFunc(MaxTimeout, m.wake.Set)
	defer expiry.Stop()
	written := m.registration(status)
	loop := notify.Loop{Wake: m.wake, Retryable: retry.InSession}
	return loop.Run(ctx, func() (bool, error) {
		_, err := t.Read(ctx, tiers.Query{Path: znode.path, Want: tiers.WantStat,
			Watch: &tiers.WatchSpec{Watcher: m.wake, Scope: tiers.ScopeData}})
		if err != nil {
			return false, err
		}
		var next time.Time
		m.update(func() {
			if status, next = m.report(); status.Weight != m.published {
				m.published = unpublished
			}
		})
		if !next.IsZero() {
			expiry.Reset(time.Until(next))
		}
		if data := m.registration(status); !bytes.Equal(data, written) {
			written = nil // a failed write may have been applied
			if err := znode.submit(ctx, steps.Set(znode.path, data)); err != nil {
				return false, err
			}
			written = data
		}
		m.delays.Record(nil)
		m.update(func() { m.published = status.Weight })
		return false, nil
	})
}

// respondToProbe shows the coordinator that the member is still running; see Seat.Probe.
func (m *Member) respondToProbe(probe string) {
	m.update(func() { m.probed = cmp.Or(probe, m.probed) })
	m.wake.Set()
}

// setHealthErr records a change of the member's health. cause is nil if it is healthy.
func (m *Member) setHealthErr(cause error) {
	if cause != nil {
		m.cfg.Logger.Warn("shard member is unhealthy and serves no shards", "cause", cause)
		cause = fmt.Errorf("the health check failed: %w", cause)
	} else {
		m.cfg.Logger.Info("shard member is healthy")
	}
	m.update(func() {
		m.healthErr, m.checked = cause, true
		if m.worker != nil {
			m.worker.setHealthErr(cause)
		}
	})
	m.wake.Set()
}

// SetWeight changes the weight. It returns once the cluster has the latest weight.
func (m *Member) SetWeight(ctx context.Context, weight int) error {
	if weight < 0 || weight > MaxWeight {
		return fmt.Errorf("%w: weight %d: want 0 to %d", tiers.ErrBadArguments, weight, MaxWeight)
	}
	if err := ctxerr.Of(ctx); err != nil {
		return err
	}
	m.update(func() { m.weight = weight })
	m.wake.Set()
	return m.AwaitRegistered(ctx)
}

// AwaitRegistered blocks until the member is registered with its current weight.
func (m *Member) AwaitRegistered(ctx context.Context) error {
	return m.await(ctx, func() bool { return m.published == m.weight })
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
			return m.delays.Err(ctx)
		}
	}
}
