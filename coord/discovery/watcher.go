package discovery

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/roundtrip"
	"github.com/strata-coord/strata/tiers"
)

// Reader provides read access to the znode tree. *coord.Node and *agent.Agent implement it.
type Reader tiers.Provider

// Watcher tracks the instances of one service. Create one with [Follow]. It is safe for concurrent
// use.
type Watcher struct {
	node Reader
	tier tiers.Tier
	dir  string

	set     atomic.Pointer[Set] // never nil; written by Follow, then by run
	changed notify.Signal       // set and closed by run
	sets    atomic.Uint64       // see Count; written together with set
	derived sync.Map            // see Derive
	denied  atomic.Bool         // the ACL of dir denied the last periodic read

	events    *events    // the watch on the service and its settings
	confirmer *confirmer // nil without Confirm
	contexts  instanceContexts
	pools     roundtrip.Pools // the connections of all Transports for the service

	// The following fields need no lock: only Follow uses them at first, and then only the run
	// goroutine.
	builder     *setBuilder
	partitioned error // why the watcher may be missing changes; nil if it is not
	settings    settingsState
	losses      lossQueries
	cache       *cacheFile // nil without RememberIn
	generation  uint32     // tiers.Contract.Generation of builder
	lastReread  time.Time  // see rereadInterval; zero if the watcher does not reread

	mu   sync.Mutex
	err  error     // guarded by mu
	asOf time.Time // see AsOf; guarded by mu

	stop context.CancelFunc
	done chan struct{} // closed when run has returned
}

// Watch is equivalent to [Follow] without options.
func Watch(ctx context.Context, node Reader, dir string) (*Watcher, error) {
	return Follow(ctx, node, dir)
}

// Follow returns a Watcher that tracks the instances of the service at dir until it is closed. The
// service does not have to exist. ctx applies only to the initial read, which is retried after
// transient errors.
func Follow(ctx context.Context, node Reader, dir string, opts ...Option) (*Watcher, error) {
	if err := steps.CheckPath(dir); err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}
	o := optionsOf(opts)
	if o.selectionErr != nil {
		return nil, fmt.Errorf("watch %s: %w: %w", dir, o.selectionErr, tiers.ErrBadArguments)
	}
	w := &Watcher{
		node: node, tier: node.Tier(), dir: dir, changed: notify.NewSignal(),
		events: newEvents(dir), builder: newSetBuilder(o, dir), done: make(chan struct{}),
	}
	w.builder.set.number = uint64(time.Now().UnixMicro())
	w.set.Store(w.builder.set)
	w.losses.timer = time.NewTimer(pollInterval)
	if o.reread {
		w.lastReread = time.Now()
	}
	if o.file != "" {
		w.cache = &cacheFile{file: o.file}
	}
	if !o.confirm.none() {
		if o.confirm.Ask == nil {
			return nil, fmt.Errorf("watch %s: Confirm requires a check that probes the instance's own address (Check.Ask): %w", dir, tiers.ErrBadArguments)
		}
		o.confirm.setDefaults()
		w.confirmer = &confirmer{check: o.confirm, tier: w.tier, set: w.Set, wake: notify.NewSignal()}
	}
	// Set the watches before the first read, so that no change is missed in between.
	err := w.addWatches()
	if err == nil {
		err = w.begin(ctx)
	}
	if err == nil {
		err = w.cache.save(dir, w.builder, time.Now(), true)
	}
	if err != nil {
		w.removeWatches()
		return nil, fmt.Errorf("watch: %w", ctxerr.Add(ctx, err))
	}
	running, stop := context.WithCancel(context.Background())
	w.stop = stop
	go w.run(running)
	return w, nil
}

// addWatches watches the service and its settings. On an agent, each watch takes a round trip, so
// they are added concurrently.
func (w *Watcher) addWatches() error {
	added := make(chan struct{})
	w.settings.watchAdded = added
	go func() {
		defer close(added)
		// This watch is optional: without it, polling still picks up changes.
		_ = w.tier.AddWatch(settingsRoot, tiers.ScopeRecursive, w.events)
	}()
	var timeout <-chan time.Time
	if w.startsWithoutQuorum() {
		timeout = time.After(outageStartTimeout)
	}
	err := w.tier.AddWatch(w.dir, tiers.ScopeRecursive, w.events)
	select {
	case <-added:
	case <-timeout:
	}
	return err
}

// removeWatches undoes addWatches.
func (w *Watcher) removeWatches() {
	<-w.settings.watchAdded
	w.tier.Unwatch(w.events, "", tiers.ScopeAny)
}

// run processes watch events, polls and check results until ctx is done.
func (w *Watcher) run(ctx context.Context) {
	defer close(w.done)
	defer close(w.changed)
	defer func() { close(w.Set().over) }()
	defer w.removeWatches()
	defer func() {
		if err := w.cache.save(w.dir, w.builder, time.Now(), true); err != nil {
			w.setErr(err)
		}
	}()
	defer w.losses.timer.Stop()

	poll := time.NewTimer(w.nextPoll())
	defer poll.Stop()
	var findings <-chan struct{}
	if w.confirmer != nil {
		var asking sync.WaitGroup
		defer asking.Wait()
		asking.Go(func() { w.confirmer.run(ctx) })
		findings = w.confirmer.wake
	}

	var backoff retry.Backoff
	for {
		var changed bool
		var err error
		select {
		case <-w.events.wake:
			if changed, err = w.refresh(ctx); err == nil {
				backoff.Reset()
			}
		case <-w.events.settingsChanged:
			changed = w.poll(ctx)
			poll.Reset(w.nextPoll())
		case <-poll.C:
			changed = w.poll(ctx)
			poll.Reset(w.nextPoll())
		case <-findings:
			changed = w.confirm()
		case <-w.losses.timer.C:
			w.builder.begin()
			w.queryLosses(ctx)
			changed = w.commit(false)
		case <-ctx.Done():
			return
		}

		if changed {
			w.changed.Set()
		}
		if err != nil && backoff.Wait(ctx) != nil {
			return
		}
	}
}

// confirm applies the results of this client's own health checks (see [Confirm]), and reports
// whether any has changed.
func (w *Watcher) confirm() (changed bool) {
	now := time.Now()
	w.builder.begin()
	for name, why := range w.confirmer.take() {
		if w.builder.reach(name, why, now) {
			changed = true
		}
	}
	return w.commit(changed)
}

func (w *Watcher) setErr(err error) {
	w.mu.Lock()
	w.err = err
	w.mu.Unlock()
}

func (w *Watcher) noteAsOf(t time.Time) {
	w.mu.Lock()
	w.asOf = t
	w.mu.Unlock()
}

// commit publishes the pending changes as a new Set, if it differs from the previous one. The
// caller sets edited if the registered instances have changed. commit reports whether the result of
// Instances has changed.
func (w *Watcher) commit(edited bool) (changed bool) {
	was, closed := w.Set(), w.builder.closed
	if !w.builder.applyPolicy(w.partitioned, time.Now()) && !edited {
		return false
	}
	is := w.builder.next()
	if len(w.builder.options.selection) > 0 && equivalent(was, is) {
		return false // only instances outside the selection have changed
	}
	w.set.Store(is)
	w.sets.Add(1)
	close(was.over)
	w.contexts.cancelDeparted(was, is, w.builder.edit.drained)
	return edited || closed != w.builder.closed
}

// Set returns a snapshot of the service's instances. During a failure these may be the last known
// ones; see [Rule].
func (w *Watcher) Set() *Set { return w.set.Load() }

// Pick returns the instance to use for the next request. See [Set.Pick].
func (w *Watcher) Pick() (*Instance, error) { return w.set.Load().Pick() }

// Changes yields an initial Change with all instances in Added, and then each subsequent change,
// until ctx is done, the watcher is closed or the caller breaks out of the loop. The cost of a
// Change depends on the number of changed instances, not on the size of the service. For a slow
// consumer, several changes are merged into one.
func (w *Watcher) Changes(ctx context.Context) iter.Seq[Change] {
	return func(yield func(Change) bool) {
		was := &Set{all: new(pool)}
		for is := w.Set(); ; is = w.Set() {
			if is != was && !yield(changeOf(was, is)) {
				return
			}
			was = is
			select {
			case <-is.over:
			case <-ctx.Done():
				return
			}
			if w.Set() == is { // the watcher was closed
				return
			}
		}
	}
}

// Instances returns the registered instances in any state, sorted by ID. Unlike [Watcher.Set], it
// omits lost instances (see [KeptLost]). It is empty while a fail-closed service is partitioned.
// The slice is shared and must not be modified. The first call after a change copies all instances;
// Set, Pick and Changes do not.
func (w *Watcher) Instances() []Instance { return w.set.Load().instances() }

// Err returns the reason why the instances may be out of date, or nil if the last read succeeded.
// Failed reads are retried automatically.
func (w *Watcher) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Count returns how many snapshots of the service's instances the watcher has published since it
// was opened.
func (w *Watcher) Count() uint64 { return w.sets.Load() }

// AsOf returns when the watcher last confirmed that it is up to date; later changes may be missing.
// While the cluster is reachable, this is at most a few seconds ago. It is zero if the service has
// never been read.
func (w *Watcher) AsOf() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.asOf
}

// Changed returns a channel that receives a signal when the result of Instances changes. Multiple
// changes are coalesced into one signal. Every call returns the same channel, so each signal
// reaches only one receiver; use [Watcher.Changes] for several consumers. Close closes the channel.
func (w *Watcher) Changed() <-chan struct{} { return w.changed }

// Close stops watching the service. Instances, Set and Pick continue to use the last known state.
// Close is idempotent.
func (w *Watcher) Close() {
	w.stop()
	<-w.done
	w.pools.CloseIdleConnections()
}
