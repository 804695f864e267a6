package discovery

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// Reader is what watching needs of a *coord.Node or an *agent.Agent.
type Reader interface{ Tier() tiers.Tier }

const (
	// lookEvery is about how often a watcher makes sure that it would hear of changes.
	lookEvery = 5 * time.Second
	// lookTime is how long that may take: longer than an election.
	lookTime = 3 * time.Second
	// readsAtOnce is the number of instances that are read together: at the far end of a
	// connection, one by one would take a round trip for each.
	readsAtOnce = 32
)

// Watcher knows the instances of one service. Its methods may be called concurrently.
type Watcher struct {
	node Reader
	tier tiers.Tier
	dir  string

	set     atomic.Pointer[Set] // never nil. Written by refresh's caller: Follow, then run
	changed steps.Signal        // set and closed by run
	sets    atomic.Uint64       // see Count. Written like set
	derived sync.Map            // see Derive
	denied  atomic.Bool         // the ACL of dir denied the last periodic read

	events *events // the watch
	book   *book   // owned by refresh's caller
	cut    cut     // what the last look has found. Owned likewise
	asker  *asker  // nil: nothing is confirmed
	stays  stays
	memory *memory // nil: nothing is remembered. Owned by refresh's caller

	generation uint32 // tiers.Contract.Generation of book; owned by refresh's caller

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
		node: node, tier: node.Tier(), dir: dir, changed: steps.NewSignal(),
		events: newEvents(dir), book: newBook(o, dir), done: make(chan struct{}),
	}
	w.book.set.number = uint64(time.Now().UnixMicro())
	w.set.Store(w.book.set)
	if o.file != "" {
		w.memory = &memory{file: o.file}
	}
	if !o.confirm.none() {
		if o.confirm.Ask == nil {
			return nil, fmt.Errorf("watch %s: Confirm needs a check with Ask, which goes to the "+
				"instance's own address: %w", dir, tiers.ErrBadArguments)
		}
		o.confirm.setDefaults()
		w.asker = &asker{check: o.confirm, set: w.Set, wake: steps.NewSignal()}
	}
	// The watch comes before the first read, so that a change in between is a wake-up.
	if err := w.tier.AddWatch(dir, tiers.ScopeRecursive, w.events); err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}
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
	look := time.NewTimer(lookAfter())
	defer look.Stop()
	var findings <-chan struct{}
	if w.asker != nil {
		var asking sync.WaitGroup
		defer asking.Wait()
		asking.Go(func() { w.asker.run(ctx) })
		findings = w.asker.wake
	}
	var pause steps.Backoff
	for {
		select {
		case <-w.events.wake:
		case <-findings:
			if w.confirm() {
				w.changed.Set()
			}
			continue
		case <-look.C:
			w.look(ctx)
			look.Reset(lookAfter())
			continue
		case <-ctx.Done():
			return
		}
		changed, err := w.refresh(ctx)
		if changed {
			w.changed.Set()
		}
		switch {
		case err == nil:
			pause.Reset()
		case pause.Wait(ctx) != nil:
			return
		}
	}
}

// confirm takes in which instances this caller reaches. It reports whether that has changed.
func (w *Watcher) confirm() (changed bool) {
	now := time.Now()
	w.book.begin()
	for name, why := range w.asker.take() {
		if w.book.reach(name, why, now) {
			changed = true
		}
	}
	if changed {
		w.book.judge(w.cut, now)
		w.publish()
	}
	return changed
}

func lookAfter() time.Duration { return lookEvery*3/4 + rand.N(lookEvery/2) }

// look makes sure that this watcher would hear of changes, and has the guard decide.
func (w *Watcher) look(ctx context.Context) {
	if w.tier.Contract(w.dir).Generation != w.generation {
		w.events.wake.Set() // a service that was already empty gets no event
	}
	began := time.Now()
	c := w.reach(ctx)
	if ctx.Err() != nil {
		return
	}
	if c.why == nil {
		w.noteAsOf(began)
	}
	now, err := time.Now(), c.why
	if w.cut = c; c.far {
		err = nil
	}
	w.book.begin()
	if w.book.judge(c, now) {
		w.publish()
	}
	w.note(errors.Join(err, w.memory.save(w.dir, w.Set(), now, false)))
}

// errAlone is why nothing is known of the others at a member without a majority.
var errAlone = fmt.Errorf("%w: no majority is in reach of this member", tiers.ErrUnavailable)

// reach returns what keeps changes from this watcher.
func (w *Watcher) reach(ctx context.Context) cut {
	if n, ok := w.node.(interface{ Alone() bool }); ok && n.Alone() {
		return cut{why: errAlone, far: w.tier.Contract(w.dir).MinorityWritable}
	}
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	v, err := w.tier.Read(ctx, tiers.Query{Path: w.dir, Want: tiers.WantStat})
	switch {
	case err == nil, errors.Is(err, tiers.ErrNoNode), errors.Is(err, tiers.ErrNoAuth):
		w.denied.Store(errors.Is(err, tiers.ErrNoAuth))
		return w.aged(v.Staleness)
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("%w: the cluster has not answered for %v: %w", tiers.ErrUnavailable,
			lookTime, err)
	}
	return cut{why: err}
}

// oldAfter is the age at which what is read does not count as the present any more: members compare
// what they have more often, and agents hear from a member twice a second.
const oldAfter = 30 * time.Second

// aged returns what an answer of that age says of the watcher: an agent, for example, goes on with
// what it knows while it reaches no member.
func (w *Watcher) aged(age time.Duration) cut {
	if age < oldAfter {
		return cut{}
	}
	since := time.Now().Add(-age).UTC().Format(time.RFC3339)
	return cut{
		why: fmt.Errorf("%w: nothing is known of the service since %s", tiers.ErrStale, since),
		far: w.tier.Contract(w.dir).MinorityWritable,
	}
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

// publish makes the set that the book has the one that callers see.
func (w *Watcher) publish() {
	was := w.book.set
	is := w.book.next()
	w.set.Store(is)
	w.sets.Add(1)
	close(was.over)
	w.stays.tell(was, is, func(id string) bool {
		_, lost := w.book.guard.left[id]
		return !lost
	})
}

// refresh takes in what events tell. On an error it changes nothing, and the events are kept for
// the next call. changed is whether Instances returns something else.
func (w *Watcher) refresh(ctx context.Context) (changed bool, err error) {
	all, names := w.events.take(len(w.book.known))
	generation := w.tier.Contract(w.dir).Generation
	rebuilt := generation != w.generation
	all = all || rebuilt
	var age time.Duration
	if all {
		names, age, err = w.names(ctx)
	}
	found := make(map[string]*Instance, len(names))
	if err == nil {
		err = w.read(ctx, names, found)
	}
	w.note(err)
	if err != nil {
		w.events.giveBack(all, names)
		return false, err
	}
	if c := w.aged(age); all && (c.why != nil || !w.cut.far) { // all was read
		w.cut = c
	}
	now := time.Now()
	w.book.begin()
	for name, n := range names {
		is, last := found[name], (*Instance)(nil)
		switch {
		case n.gone && n.data != nil:
			last = instanceOf(name, n.data, now)
		case !n.gone && !n.read:
			is = instanceOf(name, n.data, now)
		}
		if w.book.learn(name, is, last, now) {
			changed = true
		}
	}
	if rebuilt {
		w.generation = generation
		w.book.dropLost()
	}
	if w.book.judge(w.cut, now) || changed || rebuilt {
		w.publish()
	}
	return changed, nil
}

// instanceOf is the instance that a znode stands for; nil if it stands for none. Since is at if the
// data does not say it.
func instanceOf(name string, data []byte, at time.Time) *Instance {
	i, ok := decode(name, data)
	if !ok {
		return nil
	}
	if i.Since.IsZero() {
		i.Since = at
	}
	return &i
}

// names lists all that is to be read, and those that are known and gone; and how old that is.
func (w *Watcher) names(ctx context.Context) (map[string]news, time.Duration, error) {
	view, err := w.tier.Read(ctx, tiers.Query{Path: w.dir, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, 0, err
	}
	names := make(map[string]news, len(view.Children))
	for name := range w.book.known {
		names[name] = news{gone: true}
	}
	for _, name := range view.Children {
		names[name] = news{read: true}
	}
	return names, view.Staleness, nil
}

// read looks at the znodes that must be read. What is gone, or no instance, is not in found.
func (w *Watcher) read(
	ctx context.Context, names map[string]news, found map[string]*Instance,
) error {
	type answer struct {
		name string
		is   *Instance
		err  error
	}
	var some []answer
	flush := func() error {
		var work sync.WaitGroup
		for k := range some[1:] {
			a := &some[k+1]
			work.Go(func() { a.is, a.err = w.instance(ctx, a.name) })
		}
		some[0].is, some[0].err = w.instance(ctx, some[0].name)
		work.Wait()
		for _, a := range some {
			if a.err != nil {
				return a.err
			}
			if a.is != nil {
				found[a.name] = a.is
			}
		}
		some = some[:0]
		return nil
	}
	for name, n := range names {
		if !n.read {
			continue
		}
		if some = append(some, answer{name: name}); len(some) == readsAtOnce {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	if len(some) == 0 {
		return nil
	}
	return flush()
}

// instance reads one znode; nil if it is gone, or no instance.
func (w *Watcher) instance(ctx context.Context, name string) (*Instance, error) {
	v, err := w.tier.Read(ctx, tiers.Query{Path: w.dir + "/" + name, Want: tiers.WantData})
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return nil, nil
	case errors.Is(err, tiers.ErrNoAuth): // it is there; what it says is for others
		return instanceOf(name, nil, time.Time{}), nil
	case err != nil:
		return nil, err
	}
	return instanceOf(name, v.Data, time.UnixMilli(v.Stat.Ctime)), nil
}

// Set returns the service as its callers should see it now: never an empty one by mistake. See
// [Rule].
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

// Instances returns what is registered, as far as known, sorted by id. It is shared with every
// caller and must not be changed. The first call after a change lists all instances anew; Set,
// Pick and Changes don't.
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
