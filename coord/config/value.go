package config

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// Node is what a binding needs of a *coord.Node or an *agent.Agent. A [Group] is one too.
type Node tiers.Provider

// Value is a znode's data as a T. Its methods may be called concurrently.
type Value[T any] struct {
	tier  tiers.Tier
	path  string
	codec Codec
	options[T]

	// what Load returns: never nil, and what it points to never changes. Written under mu
	current     atomic.Pointer[T]
	changed     notify.Signal // set and closed by run
	subscribers subscribers[T]
	ear         *ear   // the watch
	trial       *trial // the value's tier
	group       *Group // nil: none. Constant once Bind has returned

	mu         sync.Mutex
	known      known     // guarded by mu
	good       *T        // what could be decoded last, or the default. Guarded by mu
	expired    *T        // the good value in whose place WithMaxAge has put another. Guarded by mu
	generation uint64    // counts stores to current. Guarded by mu
	looked     time.Time // when the znode itself was looked at last. Guarded by mu

	// checked is the latest check of a staged value, or nil. Only run writes it.
	checked atomic.Pointer[checkResult]

	// coming is a large value that is being fetched; nil: none. Owned by Bind, and then by run
	coming *download

	leave func() // leaves the group
	stop  context.CancelFunc
	done  chan struct{} // closed when run has returned
}

// Bind reads path and follows it until Close. ctx bounds only the first read, which is tried again
// while ctx lives when the path can't be read now. If its deadline passes meanwhile and there is a
// default, Bind returns with that, and Err says why.
//
// Errors: a bad path or option, a *DecodeError when the present data is bad and there is no
// default, the read's.
func Bind[T any](
	ctx context.Context, node Node, path string, codec Codec, opts ...Option[T],
) (*Value[T], error) {
	v := &Value[T]{
		tier: node.Tier(), path: path, codec: codec, leave: func() {},
		changed: notify.NewSignal(), ear: &ear{wake: notify.NewSignal()}, done: make(chan struct{}),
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
	v.trial = newTrial(node, v.tier, path, v.ear)
	v.trial.metrics, v.trial.identities = v.metrics, v.identities
	v.tier = v.trial
	v.known.begun, v.known.due = time.Now(), true
	v.group, _ = node.(*Group)
	v.good = v.beginning()
	v.current.Store(v.good)
	// The watch comes before the first read, so that a change in between is a wake-up.
	if err := v.tier.AddWatch(path, tiers.ScopePersistent, v.ear); err != nil {
		return nil, fmt.Errorf("bind: %w", err)
	}
	if err := v.first(ctx); err != nil {
		v.abandon()
		v.tier.Unwatch(v.ear, "", tiers.ScopeAny)
		return nil, fmt.Errorf("bind: %w", err)
	}
	if v.group != nil {
		v.leave = v.group.enter(v)
	}
	running, stop := context.WithCancel(context.Background())
	v.stop = stop
	go v.run(running, v.state())
	return v, nil
}

// Load returns the last good value, or the default while there has been none. What it refers to
// (maps, slices) is shared with every caller and must not be changed.
func (v *Value[T]) Load() T { return *v.current.Load() }

// Err tells why Load may not be what the znode holds now; nil when it is. See the package's table.
func (v *Value[T]) Err() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, err := v.known.trouble(v.path, time.Now(), v.doubt())
	return err
}

// Status tells how far the value can be trusted.
func (v *Value[T]) Status() Status {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	_, err := v.known.trouble(v.path, now, v.doubt())
	return Status{Path: v.path, Err: err, AsOf: v.known.asOf, Expired: v.old(now)}
}

// Changed receives after Load has begun to return something else, and after a problem that Err
// tells has come or gone: once for any number of changes since the last receive. It is closed by
// Close. It is one channel: of several receivers, one gets the value.
func (v *Value[T]) Changed() <-chan struct{} { return v.changed }

// OnChange calls f with each later value, one call at a time, in order. Values that follow each
// other faster than f returns are skipped, never the last one. A slow f holds up nobody: each
// function has a goroutine of its own. f may call every method but Close and Wait, which wait for
// it.
func (v *Value[T]) OnChange(f func(T)) { v.subscribers.add(f) }

// farewell is how long Close waits for functions of OnChange.
const farewell = time.Second

// Close stops following the znode. Load keeps answering with the last good value. Functions of
// OnChange that are running have a second to return: Close does not wait longer, and Wait does.
// Later calls do nothing.
func (v *Value[T]) Close() {
	v.leave()
	v.subscribers.close()
	v.stop()
	<-v.done
	late := time.NewTimer(farewell)
	defer late.Stop()
	select {
	case <-v.subscribers.idle:
	case <-late.C:
	}
}

// Wait returns when the value is closed and no function of OnChange runs any more.
func (v *Value[T]) Wait() {
	<-v.done
	<-v.subscribers.idle
}
