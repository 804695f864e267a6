package discovery

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Reader is what watching needs of a *coord.Node or an *agent.Agent.
type Reader tiers.Provider

// Watcher knows the instances of one service. Its methods may be called concurrently.
type Watcher struct {
	node Reader
	tier tiers.Tier
	dir  string

	set     atomic.Pointer[Set] // never nil. Written by refresh's caller: Follow, then run
	changed notify.Signal       // set and closed by run
	sets    atomic.Uint64       // see Count. Written like set
	derived sync.Map            // see Derive
	denied  atomic.Bool         // the ACL of dir denied the last periodic read

	events *events // the watch on the service and its settings
	asker  *asker  // nil without Confirm
	stays  stays

	// The following fields belong to Follow, and then to run.
	book        *book
	partitioned error // why the watcher may be missing changes; nil if it is not
	settings    settingsState
	losses      lossQueries
	memory      *memory // nil without RememberIn
	generation  uint32  // tiers.Contract.Generation of book

	mu   sync.Mutex
	err  error     // guarded by mu
	asOf time.Time // see AsOf; guarded by mu

	stop context.CancelFunc
	done chan struct{} // closed when run has returned
}

// Watch is [Follow] without options.
func Watch(ctx context.Context, node Reader, dir string) (*Watcher, error) {
	return Follow(ctx, node, dir)
}

// Follow keeps the instances of the service at dir at hand until Close. The service need not exist
// yet. ctx bounds only the first read, which is tried again while ctx lives when the path can't be
// read now.
func Follow(ctx context.Context, node Reader, dir string, opts ...Option) (*Watcher, error) {
	if err := steps.CheckPath(dir); err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}
	o := optionsOf(opts)
	w := &Watcher{
		node: node, tier: node.Tier(), dir: dir, changed: notify.NewSignal(),
		events: newEvents(dir), book: newBook(o, dir), done: make(chan struct{}),
	}
	w.book.set.number = uint64(time.Now().UnixMicro())
	w.set.Store(w.book.set)
	w.losses.timer = time.NewTimer(pollInterval)
	if o.file != "" {
		w.memory = &memory{file: o.file}
	}
	if !o.confirm.none() {
		if o.confirm.Ask == nil {
			return nil, fmt.Errorf("watch %s: Confirm needs a check with Ask, which goes to the "+
				"instance's own address: %w", dir, tiers.ErrBadArguments)
		}
		o.confirm.setDefaults()
		w.asker = &asker{check: o.confirm, set: w.Set, wake: notify.NewSignal()}
	}
	// The watch comes before the first read, so that a change in between is a wake-up.
	if err := w.tier.AddWatch(dir, tiers.ScopeRecursive, w.events); err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}
	// Without this watch, polling still picks up the settings.
	_ = w.tier.AddWatch(settingsRoot, tiers.ScopeRecursive, w.events)
	err := w.begin(ctx)
	if err == nil {
		err = w.memory.save(dir, w.Set(), time.Now(), true)
	}
	if err != nil {
		w.tier.Unwatch(w.events, "", tiers.ScopeAny)
		return nil, fmt.Errorf("watch: %w", err)
	}
	running, stop := context.WithCancel(context.Background())
	w.stop = stop
	go w.run(running)
	return w, nil
}

// run follows the watch. Close waits for it.
func (w *Watcher) run(ctx context.Context) {
	defer close(w.done)
	defer close(w.changed)
	defer func() { close(w.Set().over) }()
	defer w.tier.Unwatch(w.events, "", tiers.ScopeAny)
	defer func() {
		if err := w.memory.save(w.dir, w.Set(), time.Now(), true); err != nil {
			w.note(err)
		}
	}()
	defer w.losses.timer.Stop()
	poll := time.NewTimer(w.nextPoll())
	defer poll.Stop()
	var findings <-chan struct{}
	if w.asker != nil {
		var asking sync.WaitGroup
		defer asking.Wait()
		asking.Go(func() { w.asker.run(ctx) })
		findings = w.asker.wake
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
			w.book.begin()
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

// confirm applies the results of this caller's checks, and reports whether any has changed.
func (w *Watcher) confirm() (changed bool) {
	now := time.Now()
	w.book.begin()
	for name, why := range w.asker.take() {
		if w.book.reach(name, why, now) {
			changed = true
		}
	}
	return w.commit(changed)
}

func (w *Watcher) note(err error) {
	w.mu.Lock()
	w.err = err
	w.mu.Unlock()
}

func (w *Watcher) noteAsOf(t time.Time) {
	w.mu.Lock()
	w.asOf = t
	w.mu.Unlock()
}

// commit completes the book's edits and publishes the set if it differs from the previous one.
// edited indicates that registered instances have changed. commit reports whether Instances has.
func (w *Watcher) commit(edited bool) (changed bool) {
	was, closed := w.book.set, w.book.closed
	if !w.book.judge(w.partitioned, time.Now()) && !edited {
		return false
	}
	is := w.book.next()
	w.set.Store(is)
	w.sets.Add(1)
	close(was.over)
	w.stays.tell(was, is, w.book.edit.drained)
	return edited || closed != w.book.closed
}

// Set returns the current state of the service. See [Rule].
func (w *Watcher) Set() *Set { return w.set.Load() }

// Pick returns the instance for the next call: see [Set.Pick].
func (w *Watcher) Pick() (*Instance, error) { return w.set.Load().Pick() }

// Changes yields the service, with all of its instances in Added, and then each change, until ctx
// ends, the watcher is closed or the loop is left. A change costs what has changed, however large
// the service is. A loop that is slower than the changes gets several as one.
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
			if w.Set() == is { // nothing follows any more
				return
			}
		}
	}
}

// Instances returns the registered instances in any state, sorted by ID. It omits retained ones,
// and is empty while a fail-closed service is partitioned. The slice is shared and must not be
// modified. The first call after a change copies all instances; Set, Pick and Changes do not.
func (w *Watcher) Instances() []Instance { return w.set.Load().instances() }

// Err tells why Instances may be behind; nil when the last read succeeded. What failed is tried
// again.
func (w *Watcher) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Count tells how often the service has changed for its callers since Follow.
func (w *Watcher) Count() uint64 { return w.sets.Load() }

// AsOf tells how old the service may be as it is known here: changes since then may be missing.
// While the cluster is in reach, that is a few seconds ago. Zero: it was never read.
func (w *Watcher) AsOf() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.asOf
}

// Changed receives after Instances has begun to return another set: once for any number of changes
// since the last receive. It is closed by Close. It is one channel: of several receivers, one gets
// the value. See also Changes.
func (w *Watcher) Changed() <-chan struct{} { return w.changed }

// Close stops following the service. Instances, Set and Pick keep answering with what was last
// known. Later calls do nothing.
func (w *Watcher) Close() {
	w.stop()
	<-w.done
}
