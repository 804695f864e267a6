package sharding

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/strata-coord/strata/session"
)

// replica is one call of Config.Replica. It belongs to the member, and outlives registrations.
type replica struct {
	ctx    context.Context
	stop   context.CancelCauseFunc
	loaded chan struct{} // closed by ready
	done   chan struct{} // closed when the callback has returned
	err    error         // the reason for an early return; set before done is closed
}

func (r *replica) isLoaded() bool {
	select {
	case <-r.loaded:
		return true
	default:
		return false
	}
}

// startReplica starts to load a shard. ctx only provides values. The caller must eventually call
// stopReplica.
func (m *Member) startReplica(ctx context.Context, shard int) *replica {
	r := &replica{loaded: make(chan struct{}), done: make(chan struct{})}
	r.ctx, r.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	m.update(func() { m.replicas[shard] = r })
	ready := sync.OnceFunc(func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		close(r.loaded)
		m.hasLoaded = true
		m.checkReady()
	})
	if m.cfg.Replica == nil {
		ready()
		close(r.done)
		return r
	}
	go func() {
		defer close(r.done)
		r.err = m.cfg.Replica(r.ctx, shard, ready, r.stop)
		if r.err != nil {
			r.stop(Lost(r.err))
		}
	}()
	return r
}

// stopReplica unloads a shard, and waits until the callback has returned.
func (m *Member) stopReplica(shard int, r *replica, cause error) {
	r.stop(cause)
	<-r.done
	m.update(func() { delete(m.replicas, shard) })
}

// stopReplicas unloads all shards. No worker may be running.
func (m *Member) stopReplicas(cause error) {
	var all sync.WaitGroup
	for shard, r := range m.currentReplicas() {
		all.Go(func() { m.stopReplica(shard, r, cause) })
	}
	all.Wait()
}

func (m *Member) currentReplicas() map[int]*replica {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.replicas)
}

// AwaitIdle blocks until the member hosts no shard.
func (m *Member) AwaitIdle(ctx context.Context) error {
	return m.await(ctx, func() bool { return len(m.replicas) == 0 })
}

// Running returns the shards that the member hosts, in order.
func (m *Member) Running() []int { return slices.Sorted(maps.Keys(m.currentReplicas())) }

// marker publishes that a registration is loading a shard, or has loaded it.
type marker struct {
	loading, loaded ephemeral
	data            []byte
}

func newMarker(s *session.Session, cfg *Config, shard int, id string) *marker {
	dir := LockPath(cfg.Path, shard) + "/"
	return &marker{data: cfg.Self.Encode(id),
		loading: ephemeral{session: s, path: dir + loadingPrefix + id},
		loaded:  ephemeral{session: s, path: dir + loadedPrefix + id}}
}

// publish creates the znode for the given state, unless it has done so. The copy is never unlisted
// in between. After any result, the caller must call remove.
func (m *marker) publish(ctx context.Context, loaded bool) error {
	if !loaded {
		return m.loading.ensure(ctx, m.data)
	}
	err := m.loaded.ensure(ctx, m.data)
	if err == nil {
		m.loading.remove()
	}
	return err
}

func (m *marker) remove() {
	m.loading.remove()
	m.loaded.remove()
}
