package membership

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// ChangeLock serializes the leader's changes to members, routes and the feature level. A requested
// change takes priority over background reconciliation, which it interrupts.
type ChangeLock struct {
	requested atomic.Bool   // a requested change is waiting or in flight
	held      chan struct{} // capacity 1; full while any change is in flight

	mu    sync.Mutex
	yield context.CancelFunc // interrupts the reconciler, if it holds the lock; guarded by mu
}

// NewChangeLock returns an unlocked ChangeLock.
func NewChangeLock() *ChangeLock { return &ChangeLock{held: make(chan struct{}, 1)} }

// Acquire takes the lock for a change that an operator has requested. It returns
// tiers.ErrReconfigInProgress if another such change is waiting or in flight, and
// tiers.ErrUnavailable if ctx is done first.
func (t *ChangeLock) Acquire(ctx context.Context) (release func(), err error) {
	if !t.enter() {
		return nil, tiers.ErrReconfigInProgress
	}
	if err := t.begin(ctx); err != nil {
		t.leave()
		return nil, err
	}
	return func() {
		t.end()
		t.leave()
	}, nil
}

// enter makes the caller the only operator-requested change that may hold or wait for the lock. It
// returns false if there already is one. Otherwise the caller must call leave.
func (t *ChangeLock) enter() bool { return t.requested.CompareAndSwap(false, true) }

func (t *ChangeLock) leave() { t.requested.Store(false) }

// begin takes the lock after a successful enter, interrupting any background reconciliation that
// holds it. The caller must call end on success. It returns tiers.ErrUnavailable if ctx is done
// first.
func (t *ChangeLock) begin(ctx context.Context) error {
	t.mu.Lock()
	if t.yield != nil {
		t.yield()
	}
	t.mu.Unlock()
	select {
	case t.held <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: timed out waiting for another membership change: %w",
			tiers.ErrUnavailable, ctxerr.Of(ctx))
	}
}

func (t *ChangeLock) end() { <-t.held }

// try takes the lock for background reconciliation if it is free. The returned context is canceled
// when an operator's change needs the lock, and the returned function releases the lock.
func (t *ChangeLock) try(ctx context.Context) (turn context.Context, done func(), ok bool) {
	select {
	case t.held <- struct{}{}:
	default:
		return nil, nil, false
	}
	turn, cancel := context.WithCancel(ctx)
	t.mu.Lock()
	t.yield = cancel
	t.mu.Unlock()
	if t.requested.Load() {
		cancel()
	}
	return turn, func() {
		t.mu.Lock()
		t.yield = nil
		t.mu.Unlock()
		cancel()
		<-t.held
	}, true
}
