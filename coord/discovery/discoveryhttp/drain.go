package discoveryhttp

import (
	"context"
	"sync"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/stopdrain"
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
	services := make(map[string]map[string]*discovery.Registration)
	for at, x := range g.all { // constant after finish
		if x.reg == nil || x.replaced() {
			continue
		}
		if services[at.service] == nil {
			services[at.service] = make(map[string]*discovery.Registration)
		}
		services[at.service][at.id] = x.reg
	}
	var work sync.WaitGroup
	defer work.Wait()
	for name, local := range services {
		work.Go(func() { h.drainService(ctx, name, local) })
	}
}

// drainService marks the instances of one service that were registered through this process as
// draining.
func (h *Handler) drainService(
	ctx context.Context, name string, local map[string]*discovery.Registration,
) {
	var service *discovery.Watcher // nil if the other instances are irrelevant or unknown
	if h.registrar.store != nil {
		if watcher, release, err := h.directory.Use(ctx, name); err == nil {
			defer release()
			service = watcher
		}
	}
	stopdrain.Mark(ctx, local, service)
}
