package discoveryhttp

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

const (
	// stopReason is the reason shown for instances that are drained because this process is
	// stopping.
	stopReason = "the agent on its host is stopping"
	// drainRecheck is how long Drain waits before it checks again for ready instances elsewhere,
	// because other processes may be stopping and draining theirs at the same time.
	drainRecheck = 250 * time.Millisecond
)

// Drain marks the instances that were registered here as draining, so that callers use others. Call
// it before Close in a process that may stop together with the applications on its host. Later
// registration requests are refused. An instance returns to its registered state when its client
// renews it at another process, or when a Handler with the same [Storage] restores it.
//
// With Storage, the process may only be restarting, so Drain skips services that have no ready
// instance elsewhere.
//
// Drain returns when the marks are written or ctx is done.
func (h *Handler) Drain(ctx context.Context) {
	g := h.registrar
	g.finish()
	services := make(map[string]map[string]*registration)
	for at, x := range g.all { // constant after finish
		if x.reg == nil || x.replaced() {
			continue
		}
		if services[at.service] == nil {
			services[at.service] = make(map[string]*registration)
		}
		services[at.service][at.id] = x
	}
	var work sync.WaitGroup
	defer work.Wait()
	for name, local := range services {
		work.Go(func() { h.drainService(ctx, name, local) })
	}
}

// drainService marks the instances of one service that were registered through this process as
// draining.
func (h *Handler) drainService(ctx context.Context, name string, local map[string]*registration) {
	if h.registrar.store == nil {
		updateAll(ctx, local, markStopping)
		return
	}
	watcher, release, err := h.directory.Use(ctx, name)
	if err != nil { // the other instances are unknown
		updateAll(ctx, local, markStopping)
		return
	}
	defer release()
	if !readyElsewhere(watcher.Set(), local) {
		return
	}
	updateAll(ctx, local, markStopping)
	select {
	case <-ctx.Done():
	case <-time.After(drainRecheck):
		if !readyElsewhere(watcher.Set(), local) {
			updateAll(ctx, local, unmarkStopping)
		}
	}
}

func readyElsewhere(s *discovery.Set, local map[string]*registration) bool {
	for i := range s.All() {
		if local[i.ID] == nil && i.State.TakesCalls() {
			return true
		}
	}
	return false
}

func markStopping(_ *request, i *discovery.Instance) {
	if i.State.TakesCalls() {
		i.State, i.Since, i.By, i.Why = discovery.Draining, time.Now(), "", stopReason
	}
}

func unmarkStopping(q *request, i *discovery.Instance) {
	if i.By == "" && i.Why == stopReason {
		q.applyStateTo(i)
	}
}

func updateAll(
	ctx context.Context, all map[string]*registration, change func(*request, *discovery.Instance),
) {
	var work sync.WaitGroup
	defer work.Wait()
	for _, x := range all {
		work.Go(func() {
			// If marking the instance as draining fails, clients still stop using it when its
			// session expires.
			_ = x.reg.Update(ctx, func(i *discovery.Instance) { change(x.latest, i) })
		})
	}
}
