package discoveryhttp

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

const (
	// reconcileInterval is how often stored registrations are checked for a takeover by another
	// process. A DELETE at another process takes two seconds, which is longer, so the stored copy
	// is removed here before that request returns.
	reconcileInterval = time.Second
	// maxConcurrentRestores bounds the load that a restart puts on the cluster.
	maxConcurrentRestores = 32
)

var errMoved = errors.New("another process has registered the instance")

// startStore loads the registrations from disk, and keeps their files up to date until the
// registrar stops.
func (g *registrar) startStore() {
	g.store.start(g.load)
	g.work.Go(func() {
		tick := align.NewTicker(reconcileInterval)
		defer tick.Stop()
		for {
			select {
			case <-g.running.Done():
				return
			case <-tick.C:
			}
			g.reconcile()
			g.store.retry()
		}
	})
}

// load begins to register the instances that were read from disk. Clients can renew and delete
// them immediately, and they expire as usual, even if the cluster is unreachable. For one that has
// already expired, the znode that the previous process left is deleted immediately.
func (g *registrar) load(records []*record) {
	g.mu.Lock() // excludes requests and timers until the records are in g.all
	defer g.mu.Unlock()
	if g.over {
		return
	}
	pending := make(map[instanceKey]*registration)
	for _, r := range records {
		at := r.key()
		if g.all[at] != nil || g.store.isOutdated(at) { // a request arrived before the store was open
			continue
		}
		x := &registration{turn: make(chan struct{}, 1), latest: r.Request, saved: true}
		g.extend(at, x, r.remaining)
		g.all[at], pending[at] = x, x
	}
	if len(pending) > 0 {
		g.work.Go(func() { g.restoreAll(pending) })
	}
}

// restoreAll registers the instances that were loaded from disk. It returns when each is
// registered, rejected, deleted or expired.
func (g *registrar) restoreAll(pending map[instanceKey]*registration) {
	var backoff retry.Backoff
	for {
		if g.connected() {
			pending = g.restoreRound(pending)
		}
		if len(pending) == 0 || backoff.Wait(g.running) != nil {
			return
		}
	}
}

// connected reports whether this process is in contact with the cluster, so that a read would show
// if another process has taken over an instance. That is not the case at a member that has just
// started.
func (g *registrar) connected() bool {
	if n, ok := g.Node.(apptier.DiscoveryReporter); ok && n.DiscoveryErr() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(g.running, requestTimeout)
	defer cancel()
	_, err := g.Session(ctx)
	return err == nil
}

// restoreRound tries once to register each instance that was loaded from disk, and returns those
// that need another attempt.
func (g *registrar) restoreRound(
	pending map[instanceKey]*registration,
) map[instanceKey]*registration {
	var (
		work   sync.WaitGroup
		mu     sync.Mutex
		failed = make(map[instanceKey]*registration) // guarded by mu
		slots  = make(chan struct{}, maxConcurrentRestores)
	)
	for at, x := range pending {
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			if !g.restore(at, x) {
				mu.Lock()
				defer mu.Unlock()
				failed[at] = x
			}
		})
	}
	work.Wait()
	return failed
}

// restore registers an instance that was loaded from disk. It returns false if it must be called
// again.
func (g *registrar) restore(at instanceKey, x *registration) (done bool) {
	if g.running.Err() != nil || !x.tryAcquire() {
		return false
	}
	defer g.release(at, x)
	if x.latest == nil || x.reg != nil || !time.Now().Before(x.until) {
		return true
	}
	ctx, cancel := context.WithTimeout(g.running, requestTimeout)
	defer cancel()
	v, err := g.Tier().Read(ctx, tiers.Query{Path: g.pathOf(at), Want: tiers.WantStat})
	switch {
	case err == nil && !g.store.hasSession(v.Stat.EphemeralOwner):
		err = errMoved
	case err == nil, errors.Is(err, tiers.ErrNoNode):
		err = g.register(ctx, at, x, x.latest)
	}
	if errors.Is(err, errMoved) || err != nil && statusOf(err) != http.StatusServiceUnavailable {
		g.store.Logger.Info("an HTTP service registration saved before the restart will not be restored", "service", at.service, "id", at.id,
			"err", err)
		x.end()
		return true
	}
	return err == nil
}

// reconcile forgets the instances that another process has taken over, so that a restart cannot
// restore one that was deleted there.
func (g *registrar) reconcile() {
	g.mu.Lock()
	all := maps.Clone(g.all)
	g.mu.Unlock()
	for at, x := range all {
		if !x.tryAcquire() {
			continue
		}
		if x.replaced() {
			x.end()
		}
		g.release(at, x)
	}
}

// persist queues the request and deadline of a registration that the caller has locked.
func (g *registrar) persist(at instanceKey, x *registration) {
	if g.store != nil && x.latest != nil {
		g.store.save(at, x.latest, x.until)
		x.saved = true
	}
}

// forget queues the removal of a registration from disk. The caller must hold the registration's
// lock.
func (g *registrar) forget(at instanceKey, x *registration) {
	g.store.remove(at)
	x.saved = false
}

// tryAcquire locks a registration, or returns false if it is already locked.
func (x *registration) tryAcquire() bool {
	select {
	case x.turn <- struct{}{}:
		return true
	default:
		return false
	}
}

func (x *registration) replaced() bool {
	return x.reg != nil && errors.Is(x.reg.Err(), discovery.ErrReplaced)
}
