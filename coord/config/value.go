package config

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// Node provides access to the znode tree. *coord.Node, *agent.Agent and [*Group] implement it.
type Node tiers.Provider

// Value holds the decoded data of a znode and keeps it up to date. Create one with [Bind]. A Value
// is safe for concurrent use.
type Value[T any] struct {
	tier  tiers.Tier
	path  string
	codec Codec
	options[T]

	// current is the value that Load returns. It is never nil, its target is immutable, and it is
	// stored with mu held.
	current     atomic.Pointer[T]
	changed     notify.Signal // set and closed by run
	subscribers subscribers[T]
	watcher     *valueWatcher  // receives watch events
	staging     *stagedTier    // overlays staged releases on the tier
	checks      *checks        // shared with the node's other values
	verifies    bool           // a pass must compare the Stat after any commit; see checks
	timer       *time.Timer    // wakes run for its next check
	passes      sync.WaitGroup // the passes of checks that run has started

	mu             sync.Mutex
	known          known         // guarded by mu
	good           *T            // the last valid value, or the default; guarded by mu
	preStage       *preStage[T]  // nil unless a staged value is in use; guarded by mu
	expired        *T            // the value hidden by the WithMaxAge fallback, or nil; guarded by mu
	generation     uint64        // counts stores to current; guarded by mu
	lastDirectRead time.Time     // when the znode was last read directly; guarded by mu
	verified       tiers.Zxid    // the tree's zxid when a pass last compared the Stat; guarded by mu
	doubted        bool          // a pass could not confirm the Stat, so a read is due; guarded by mu
	idle           bool          // run is waiting, and a pass may postpone timer; guarded by mu
	notified       notifiedState // the state that run last signaled, if idle is set; guarded by mu

	// checked is the latest health check result for a rollout's new value, or nil. Only the run
	// goroutine writes it.
	checked atomic.Pointer[checkResult]

	permanent atomic.Int64 // see writer.permanent

	// download is the running fetch of a value that is stored in chunks, or nil. It belongs to Bind
	// first, and then to the run goroutine.
	download *download

	leave func() // removes the value from its group
	stop  context.CancelFunc
	done  chan struct{} // closed when run has returned
}

// Bind reads the znode at path, decodes it with codec, and keeps the returned Value up to date
// until Close is called. The znode does not have to exist.
//
// ctx applies only to the initial read, which is retried after transient errors. If the deadline of
// ctx passes and a default is set, Bind succeeds with the default, and [Value.Err] reports the
// problem.
//
// Bind fails if the path or an option is invalid, or if the initial read fails. It returns a
// [*DecodeError] if the current data is invalid and no default is set.
//
// The Value keeps its last value if the znode is deleted, but returns to its default if the
// rollback of a release deleted it. If the znode is created and deleted repeatedly while a Value is
// disconnected, that Value can differ from a new or a connected one until the znode is written
// again:
//
//   - If it saw an ordinary deletion, and then missed a release that created the znode and was
//     rolled back, it keeps its last value.
//   - If it missed a rollback, a recreation and an ordinary deletion, it returns to its default.
func Bind[T any](
	ctx context.Context, node Node, path string, codec Codec, opts ...Option[T],
) (*Value[T], error) {
	v := &Value[T]{
		tier: node.Tier(), path: path, codec: codec, leave: func() {},
		changed: notify.NewSignal(), watcher: &valueWatcher{wake: notify.NewSignal()},
		done: make(chan struct{}),
	}
	v.subscribers.idle = make(chan struct{})
	for _, o := range opts {
		o(v)
	}
	err := errors.Join(steps.CheckPath(path), v.complete())
	if err != nil {
		return nil, fmt.Errorf("bind: %w", err)
	}
	v.tier = tiers.As(v.tier, v.identities...)
	v.staging = newStagedTier(node, v.tier, path, v.watcher)
	v.staging.metrics, v.staging.identities = v.metrics, v.identities
	v.tier = v.staging
	v.known.begun, v.known.due = time.Now(), true
	v.good = v.initialValue()
	v.current.Store(v.good)
	// Set the watch before the first read, so that no change is missed in between.
	if err := v.tier.AddWatch(path, tiers.ScopePersistent, v.watcher); err != nil {
		return nil, fmt.Errorf("bind: %w", err)
	}
	if err := v.initialRead(ctx); err != nil {
		v.cancelDownload()
		v.tier.Unwatch(v.watcher, "", tiers.ScopeAny)
		return nil, wrapReadError("bind", err)
	}
	v.expire() // a saved state or an agent's cache can already be too old
	v.timer = time.AfterFunc(v.pollInterval(), v.watcher.wake.Set)
	v.checks = checksOf(node)
	if g, ok := node.(*Group); ok {
		v.leave = g.enter(v)
	} else {
		v.verifies = true
	}
	v.checks.add(v)
	running, stop := context.WithCancel(context.Background())
	v.stop = stop
	go v.run(running, v.state())
	return v, nil
}

// Load returns the last valid value, or the default if there has been none or a rollback has
// deleted the znode. While the value is older than [WithMaxAge] allows, it returns that option's
// fallback, if there is one. Maps and slices in the result are shared with other callers and must
// not be modified.
func (v *Value[T]) Load() T { return *v.current.Load() }

// Err returns the reason why the result of Load may differ from the znode's current content, or nil
// if it is up to date. The package documentation lists the possible errors.
func (v *Value[T]) Err() error { return v.Status().Err }

// Status returns the value's freshness and its current error.
func (v *Value[T]) Status() Status {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	_, err := v.known.errorState(v.path, now, v.staleAfter())
	return Status{Path: v.path, Err: err, AsOf: v.known.asOf, Expired: v.isExpired(now)}
}

// Changed returns a channel that receives a signal when the result of Load changes, and when an
// error reported by Err appears or clears. Multiple changes are coalesced into one signal. Every
// call returns the same channel, so each signal reaches only one receiver. Close closes the
// channel.
func (v *Value[T]) Changed() <-chan struct{} { return v.changed }

// OnChange registers f to be called with each new value, in order and never concurrently. If values
// change faster than f returns, intermediate values are skipped, but the latest is always
// delivered. Each callback runs in its own goroutine, so a slow one blocks nothing else. f must not
// call Close or Wait, which wait for it to return.
func (v *Value[T]) OnChange(f func(T)) { v.subscribers.add(f) }

// closeTimeout is how long Close waits for running OnChange callbacks.
const closeTimeout = time.Second

// Close stops updating the value. Load continues to return the last valid value. Close waits up to
// one second for running OnChange callbacks; use [Value.Wait] to wait longer. Close is idempotent.
//
// If this host is a canary, Close makes the rollout roll back; see [Value.Leave].
func (v *Value[T]) Close() {
	v.leave()
	v.checks.remove(v)
	v.subscribers.close()
	v.stop()
	<-v.done
	late := time.NewTimer(closeTimeout)
	defer late.Stop()
	select {
	case <-v.subscribers.idle:
	case <-late.C:
	}
}

// Wait blocks until the value has been closed and all OnChange callbacks have returned.
func (v *Value[T]) Wait() {
	<-v.done
	<-v.subscribers.idle
}
