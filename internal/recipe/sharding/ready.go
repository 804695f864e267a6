package sharding

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// ReadyErr fails until a registration of the member has had its [Seat] and all of its assigned
// copies loaded at the same time. It then returns nil until Run returns.
//
// A member that can load nothing loses its assignments. That must not make it ready, or a deploy
// would continue with a broken build. After a missed deadline, it must therefore load some copy.
func (m *Member) ReadyErr() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.exited != nil || m.ready:
		return m.exited
	case m.seated != nil:
		if shard, found := m.findUnloaded(); found {
			return fmt.Errorf("%w: the instance has not loaded shard %d yet", tiers.ErrUnavailable, shard)
		}
		if m.loadsNothing() {
			return fmt.Errorf("%w: the instance has loaded no shard within the PrepareTimeout: see its errors in \"strata shards\"", tiers.ErrUnavailable)
		}
	case m.healthErr != nil:
		return fmt.Errorf("%w: the instance has not received its assignments: %w", tiers.ErrUnavailable, m.healthErr)
	}
	return fmt.Errorf("%w: the instance has not received its assignments: this needs a coordinator, and the session of a previous process with the same name must have ended", tiers.ErrUnavailable)
}

// checkReady must be called, with m.mu held, after a copy has been loaded or the assignments have
// changed.
func (m *Member) checkReady() {
	if !m.ready && m.seated != nil && !m.loadsNothing() {
		_, found := m.findUnloaded()
		m.ready = !found && m.seated.active.Err() == nil // a worker that stops forgets its duties
	}
}

func (m *Member) loadsNothing() bool { return m.missedLoad && !m.hasLoaded }

// findUnloaded returns any shard that is assigned to m.seated, but not loaded. The caller must hold
// m.mu.
func (m *Member) findUnloaded() (shard int, found bool) {
	w := m.seated
	w.mu.Lock()
	defer w.mu.Unlock()
	for shard, d := range w.duties {
		r := m.replicas[shard]
		if d.role != "" && (r == nil || !r.isLoaded() || r.ctx.Err() != nil) {
			return shard, true
		}
	}
	return 0, false
}
