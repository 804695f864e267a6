package discoveryhttp

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/align"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// reconcileInterval is shorter than the two seconds that a DELETE at another process takes, so
	// the record is removed here before that request returns.
	reconcileInterval = time.Second
	// maxConcurrentRestores bounds the load that a restart puts on the cluster.
	maxConcurrentRestores = 32
)

var errMoved = errors.New("another process has registered the instance")

// startStore loads the stored registrations and keeps the store up to date until finish.
func (g *registrar) startStore() {
	g.load()
	g.work.Go(func() {
		tick := align.NewTicker(reconcileInterval)
		defer tick.Stop()
		for {
			select {
			case <-g.running.Done():
				return
			case <-tick.C:
			}
			if !g.store.isOpen.Load() {
				g.load()
			}
			g.reconcile()
		}
	})
}

// load opens the store and begins to restore its records. Clients can renew and delete them
// immediately, and they expire as usual, even if the cluster is unreachable. The timer of an
// expired record fires immediately and deletes the znode that the previous process left.
func (g *registrar) load() {
	g.mu.Lock() // excludes requests and timers until the records are in g.all
	defer g.mu.Unlock()
	pending := make(map[instanceKey]*registration)
	for _, r := range g.store.open() {
		at := r.key()
		if g.all[at] != nil { // a request arrived before the store was open
			continue
		}
		x := &registration{turn: make(chan struct{}, 1), latest: r.Request, saved: r.Request}
		g.extend(at, x, r.remaining)
		g.all[at], pending[at] = x, x
	}
	if len(pending) > 0 {
		g.work.Go(func() { g.restoreAll(pending) })
	}
}

// restoreAll returns when each pending instance is registered, rejected, deleted or expired.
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

// connected reports whether reads can show that an instance has moved. Those of a member that has
// just started cannot.
func (g *registrar) connected() bool {
	if n, ok := g.Node.(interface{ DiscoveryErr() error }); ok && n.DiscoveryErr() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(g.running, requestTimeout)
	defer cancel()
	_, err := g.Session(ctx)
	return err == nil
}

// restoreRound tries each instance once and returns those that need another attempt.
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

// restore registers a loaded instance. It returns false if it must be called again.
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
		g.store.Logger.Info("not restoring HTTP registration", "service", at.service, "id", at.id,
			"err", err)
		x.end()
		return true
	}
	return err == nil
}

// reconcile drops the instances that another process has taken over, because that process may
// delete them later, and retries failed writes.
func (g *registrar) reconcile() {
	g.mu.Lock()
	all := maps.Clone(g.all)
	g.mu.Unlock()
	writable := true
	for at, x := range all {
		if !x.tryAcquire() {
			continue
		}
		switch {
		case x.replaced():
			x.end()
		case x.saved == nil && writable:
			writable = g.persist(at, x)
		}
		g.release(at, x)
	}
	g.store.flush()
}

// persist stores the request and deadline of a registration that the caller has locked. It returns
// false if the write failed.
func (g *registrar) persist(at instanceKey, x *registration) bool {
	if g.store == nil || x.latest == nil {
		return true
	}
	renewed := x.saved != nil && x.saved.sameExceptLoad(x.latest) &&
		g.store.renew(at, x.latest, x.until) == nil
	if !renewed && g.store.save(at, x.latest, x.until) != nil {
		x.saved = nil
		return false
	}
	x.saved = x.latest
	return true
}

// forget removes the stored record of a registration that the caller has locked.
func (g *registrar) forget(at instanceKey, x *registration) {
	g.store.remove(at)
	x.saved = nil
}

// tryAcquire is like registrar.acquire, but returns false instead of waiting.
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
