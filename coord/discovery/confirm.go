package discovery

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Confirm makes the watcher run its own health check against every instance, because an instance
// can be healthy locally but unreachable from this caller. Instances that fail are marked
// Unreachable in this watcher's set and are not picked, unless all of them fail; see [KeptLost]. c
// must use Check.Ask, as TCP("", every) and HTTP("/healthz", every) do. TCP and TLS checks skip
// instances whose address has no port.
//
// A watcher sends at most 100 probes per second, so the instances of a large service may be probed
// less often than c.Every.
func Confirm(c Check) Option { return func(o *options) { o.confirm = c } }

const (
	// maxProbesPerSecond limits the probe rate of one watcher.
	maxProbesPerSecond = 100
	// maxConcurrentProbes limits the probes that one watcher has in flight.
	maxConcurrentProbes = 32
)

// confirmer probes a watcher's instances one after another, to find those that this client cannot
// reach. See [Confirm].
type confirmer struct {
	check Check
	tier  tiers.Tier // see probeContext
	set   func() *Set
	wake  notify.Signal // signaled when found has new results
	work  sync.WaitGroup

	mu sync.Mutex
	// failure reason by instance ID, empty if the probe passed; guarded by mu
	found map[string]string
}

// probeState is the client-side health check state of one instance. While a probe is in flight, its
// goroutine owns the verdict and prober fields.
type probeState struct {
	// place is the instance's fixed position in the order in which instances are probed. If it
	// changed as other instances come and go, an instance could go unprobed for two intervals.
	place   uint64
	open    atomic.Bool
	verdict verdict
	prober  prober
}

// take returns and clears the pending probe results.
func (a *confirmer) take() map[string]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	found := a.found
	a.found = nil
	return found
}

// run probes the instances until ctx is done, and then waits for the probes in flight.
func (a *confirmer) run(ctx context.Context) {
	ctx, closeResolver := probeContext(ctx, a.tier)
	defer closeResolver()
	defer a.work.Wait()
	known := make(map[string]*probeState)
	slots := make(chan struct{}, maxConcurrentProbes)
	next := time.Now() // when the next probe is due
	for ctx.Err() == nil {
		all := a.list()
		pause := max(a.check.Every/time.Duration(max(len(all), 1)), time.Second/maxProbesPerSecond)
		if len(all) == 0 {
			_ = retry.Sleep(ctx, pause)
			continue
		}
		now := make(map[string]*probeState, len(all))
		for _, i := range all {
			x := known[i.ID]
			if x == nil { // a random position keeps callers from probing an instance in lockstep
				x = &probeState{place: rand.Uint64(), verdict: verdict{healthy: true}}
			}
			now[i.ID] = x
		}
		slices.SortFunc(all, func(i, j *Instance) int {
			return cmp.Compare(now[i.ID].place, now[j.ID].place)
		})
		for _, i := range all {
			x := now[i.ID]
			// Keep to the schedule, so that one late probe does not delay all later ones.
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
				a.probe(ctx, i, x)
				x.open.Store(false)
				<-slots
			})
		}
		known = now
	}
}

// list returns the instances to probe: those whose state accepts calls, and those marked
// Unreachable.
func (a *confirmer) list() (all []*Instance) {
	for i := range a.set().All() {
		if i.State.TakesCalls() || i.State == Unreachable {
			all = append(all, i)
		}
	}
	return all
}

// probe checks one instance, and records the result if its reachability has changed.
func (a *confirmer) probe(ctx context.Context, i *Instance, x *probeState) {
	err := x.prober.run(ctx, a.check.probeFor(i), a.check.timeout(minProbeTimeout))
	if ctx.Err() != nil {
		x.prober.end()
		return
	}
	if _, ok := errors.AsType[*net.AddrError](err); ok && i.Host() == i.Addr {
		err = nil // the check needs a port, so it cannot tell whether the instance is reachable
	}
	x.verdict.add(&a.check, err)
	if x.verdict.healthy != i.marked || err == nil && !x.verdict.healthy {
		return // unchanged, or too few successes to count as recovered
	}
	why := ""
	if !x.verdict.healthy {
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
