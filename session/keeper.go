package session

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// closeTimeout is how long Keeper.Close waits for the cluster to close a session.
const closeTimeout = 2 * time.Second

// Keeper manages the sessions that one process opens in a session table, and closes them together.
// Nodes and agents use one for their Session and NewSession methods, so an application rarely needs
// its own. Its methods are safe for concurrent use.
type Keeper struct {
	host  string // the kind of node, such as "agent", for error messages
	tier  tiers.Tier
	table tiers.SafeSessions
	log   *slog.Logger

	opening chan struct{} // semaphore that guards shared and can be awaited with a context
	shared  *Session      // the session returned by Shared; guarded by opening

	mu      sync.Mutex
	held    map[*Session]struct{} // the sessions that are open or closing; guarded by mu
	closing bool                  // Close has been called; guarded by mu

	running context.Context // canceled by Close
	stop    context.CancelFunc
	lapsed  sync.WaitGroup // tracks closeLapsed; incremented under mu
}

// NewKeeper returns a Keeper that opens its sessions through table, for use with the tier t. host
// is the kind of node, such as "agent", and appears in error messages.
func NewKeeper(
	host string, t tiers.Tier, table tiers.SafeSessions, log *slog.Logger,
) *Keeper {
	running, stop := context.WithCancel(context.Background())
	return &Keeper{
		host: host, tier: t, table: table, log: log, held: make(map[*Session]struct{}),
		opening: make(chan struct{}, 1), running: running, stop: stop,
	}
}

// Shared returns a session that all callers share. It is opened with the given timeout on first
// use, and reopened if it has ended. Shared fails like [Keeper.Open], or with the context's cause
// if ctx is done while another caller is opening the session.
func (k *Keeper) Shared(ctx context.Context, timeout time.Duration) (*Session, error) {
	if err := ctxerr.Of(ctx); err != nil {
		return nil, &tiers.OpError{Op: "open a session", Err: err}
	}
	select {
	case k.opening <- struct{}{}:
	case <-ctx.Done():
		return nil, &tiers.OpError{Op: "open a session", Err: ctxerr.Of(ctx)}
	}
	defer func() { <-k.opening }()
	if k.shared != nil && k.shared.Context().Err() == nil {
		return k.shared, nil
	}
	s, err := k.Open(traffic.WithTag(ctx, ""), timeout) // not labeled with its first user
	if err != nil {
		return nil, err
	}
	k.shared = s
	return s, nil
}

// Open opens an additional session, which lasts until it or the Keeper is closed. It fails like the
// package-level [Open], or with strata.ErrClosed after [Keeper.Close].
func (k *Keeper) Open(ctx context.Context, timeout time.Duration) (*Session, error) {
	s, err := Open(ctx, k.tier, k.table, timeout)
	if err != nil {
		return nil, err
	}
	s.onFinish = func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.held, s)
	}
	k.mu.Lock()
	closing := k.closing
	if !closing {
		k.held[s] = struct{}{}
	}
	k.mu.Unlock()
	if closing {
		return nil, errors.Join(fmt.Errorf("open a session: %s: %w", k.host, tiers.ErrClosed),
			s.Abandon(ctx, tiers.ErrClosed))
	}
	s.Go(func(ctx context.Context) {
		<-ctx.Done()
		k.mu.Lock()
		if errors.Is(context.Cause(ctx), ErrNotRenewed) && !k.closing {
			k.lapsed.Go(func() { k.closeLapsed(k.running, s) })
		}
		k.mu.Unlock()
		if !s.shuttingDown() { // otherwise, Keeper.Close may have to wait for it
			s.onFinish()
		}
	})
	return s, nil
}

// takeoverTime is how long registrations need after an outage to move to a new session.
const takeoverTime = 1500 * time.Millisecond

// closeLapsed closes a session whose lease ran out, once the cluster is reachable. The session can
// have survived the outage, and its locks would then block all contenders for another timeout.
//
// The delay also outlasts the lease's safety margin, so the holders have no less time to stop than
// before an expiry. After a failure, the session still expires.
func (k *Keeper) closeLapsed(ctx context.Context, s *Session) {
	err := retry.Do(ctx, retry.Transient, func() error { return tiers.Sync(ctx, k.tier, "/") })
	if err != nil || retry.Sleep(ctx, max(takeoverTime, s.margin())) != nil {
		return
	}
	l, err := k.table.Attach(ctx, s.ID(), s.lease.Password[:], s.Timeout(), func(error) {})
	if err == nil {
		_, _ = k.table.Close(ctx, l).Wait(ctx)
	}
}

// Count returns the number of open sessions and the total number of locks that they hold.
func (k *Keeper) Count() (sessions, locks int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for s := range k.held {
		if s.ctx.Err() == nil {
			sessions++
			locks += int(s.locks.Load())
		}
	}
	return sessions, locks
}

// Close ends all sessions, and cancels their contexts before it returns. If orderly is set, it also
// closes them in the cluster, so that their locks are released immediately rather than after the
// session timeout. It waits for their holders as [Session.Close] does, and then for at most two
// seconds.
func (k *Keeper) Close(ctx context.Context, orderly bool) {
	k.mu.Lock()
	k.closing = true
	held := slices.Collect(maps.Keys(k.held))
	k.mu.Unlock()
	k.stop()
	defer k.lapsed.Wait()
	var work sync.WaitGroup
	for _, s := range held {
		work.Go(func() {
			s.beginShutdown(ctx, errSessionClosed, orderly)
			if orderly {
				s.awaitHolders(ctx)
			}
			ctx, cancel := context.WithTimeout(ctx, closeTimeout)
			defer cancel()
			if err := s.awaitShutdown(ctx); err != nil {
				k.log.Warn("failed to close a session", "session", s.ID(), "err", err)
			}
		})
	}
	work.Wait()
}
