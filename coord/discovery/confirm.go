package discovery

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
)

// Confirm has this caller check from its own place that it reaches the instances: one may be well
// where it runs, and out of reach from here. Those that fail are marked as Unreachable in this
// watcher's set, and get no calls from it. c must be a check that goes to the instance's own
// address, such as TCP("", every) or HTTP("/healthz", every).
//
// Of a service with more than a hundred instances for each second of c.Every, each is asked less
// often.
func Confirm(c Check) Option { return func(o *options) { o.confirm = c } }

const (
	// asksPerSecond bounds the questions of one watcher.
	asksPerSecond = 100
	// asksAtOnce bounds those that have no answer yet.
	asksAtOnce = 32
)

// asker asks the instances of a watcher, one after the other.
type asker struct {
	check Check
	set   func() *Set
	wake  notify.Signal // set when there are findings
	work  sync.WaitGroup

	mu    sync.Mutex
	found map[string]string // why an instance is not reached, by id; empty: it is. Guarded by mu
}

// asked is what is known of one instance. It belongs to the one question that is open.
type asked struct {
	// place is when it has its turn, among the others. It stays: if it moved when others come and
	// go, an instance could wait for two intervals.
	place   uint64
	open    atomic.Bool
	verdict verdict
	prober  prober
}

// take empties the findings.
func (a *asker) take() map[string]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	found := a.found
	a.found = nil
	return found
}

// run asks until ctx ends, and then waits for what is open.
func (a *asker) run(ctx context.Context) {
	defer a.work.Wait()
	known := make(map[string]*asked)
	slots := make(chan struct{}, asksAtOnce)
	next := time.Now() // when the next one is due
	for ctx.Err() == nil {
		all := a.list()
		pause := max(a.check.Every/time.Duration(max(len(all), 1)), time.Second/asksPerSecond)
		if len(all) == 0 {
			_ = retry.Sleep(ctx, pause)
			continue
		}
		now := make(map[string]*asked, len(all))
		for _, i := range all {
			x := known[i.ID]
			if x == nil { // callers don't come to an instance together
				x = &asked{place: rand.Uint64(), verdict: verdict{well: true}}
			}
			now[i.ID] = x
		}
		slices.SortFunc(all, func(i, j *Instance) int {
			return cmp.Compare(now[i.ID].place, now[j.ID].place)
		})
		for _, i := range all {
			x := now[i.ID]
			// Who is asked late does not delay all others.
			if next = next.Add(spread(pause)); time.Since(next) > pause {
				next = time.Now()
			}
			if retry.Sleep(ctx, time.Until(next)) != nil {
				return
			}
			if x.open.Swap(true) {
				continue
			}
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				return
			}
			a.work.Go(func() {
				a.ask(ctx, i, x)
				x.open.Store(false)
				<-slots
			})
		}
		known = now
	}
}

// list returns whom to ask: who gets calls, would get them, or was not reached.
func (a *asker) list() (all []*Instance) {
	for i := range a.set().All() {
		if i.State.TakesCalls() || i.State == Unreachable {
			all = append(all, i)
		}
	}
	return all
}

// ask asks one instance, and notes what that says.
func (a *asker) ask(ctx context.Context, i *Instance, x *asked) {
	err := x.prober.ask(ctx, a.check.of(i), a.check.Timeout)
	if ctx.Err() != nil {
		x.prober.end()
		return
	}
	x.verdict.add(&a.check, err)
	if x.verdict.well != i.marked || err == nil && !x.verdict.well {
		return // it is known, or not certain yet
	}
	why := ""
	if !x.verdict.well {
		why = short(err.Error(), maxWhy)
	}
	a.mu.Lock()
	if a.found == nil {
		a.found = make(map[string]string)
	}
	a.found[i.ID] = why
	a.mu.Unlock()
	a.wake.Set()
}
