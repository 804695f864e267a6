package sharding

import (
	"context"
	"errors"
	"sync"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
)

// Role is what a member does for a shard. The zero value means nothing.
type Role string

// The roles, as they are stored.
const (
	Primary   Role = "primary"
	Secondary Role = "secondary"
)

var errReplicaReturned = errors.New("the Replica function returned")

// worker runs the shards of one registration, with one goroutine per shard.
type worker struct {
	member  *Member
	session *session.Session
	id      string

	// alive is canceled by abort, which stops all application callbacks immediately. active is
	// canceled then too, and also when the member leaves gracefully, in which case each shard's Own
	// callback stops before its Replica callback.
	alive, active context.Context
	abort         context.CancelCauseFunc
	release       context.CancelFunc
	running       sync.WaitGroup

	mu     sync.Mutex
	duties map[int]duty // has an entry for each running goroutine; guarded by mu
}

// duty is the current role for a shard. Its context is canceled when the role changes.
type duty struct {
	role   Role
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// newWorker returns a worker that stops gracefully when ctx is done. The caller must call wait.
func newWorker(ctx context.Context, m *Member, s *session.Session, id string) *worker {
	w := &worker{member: m, session: s, id: id, duties: make(map[int]duty)}
	w.alive, w.abort = context.WithCancelCause(context.WithoutCancel(ctx))
	w.active, w.release = steps.JoinContexts(ctx, w.alive)
	return w
}

// wait blocks until all shards have stopped. No call to update may follow.
func (w *worker) wait() {
	w.running.Wait()
	w.release()
	w.abort(nil)
}

// update changes the roles for the given shards. If complete is set, it removes all other roles.
func (w *worker) update(roles map[int]Role, complete bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if complete {
		for shard := range w.duties {
			w.setRole(shard, roles[shard])
		}
	}
	for shard, role := range roles {
		w.setRole(shard, role)
	}
}

// setRole changes one role. The caller must hold w.mu.
func (w *worker) setRole(shard int, role Role) {
	d, running := w.duties[shard]
	switch {
	case d.role == role:
		return
	case running:
		d.cancel(w.member.cfg.Moved)
	default:
		w.member.countReplica(shard, 1)
		w.running.Go(func() { w.run(shard) })
	}
	d.role = role
	d.ctx, d.cancel = context.WithCancelCause(w.active)
	w.duties[shard] = d
}

func (w *worker) duty(shard int) duty {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.duties[shard]
}

// run hosts a shard until the member has no role for it, and restarts a replica that fails.
func (w *worker) run(shard int) {
	defer w.member.countReplica(shard, -1)
	var backoff retry.Backoff
	for !w.retire(shard) {
		w.host(shard)
		if d := w.duty(shard); d.role != "" {
			_ = backoff.Wait(d.ctx)
		}
	}
}

// retire reports whether a shard's goroutine should exit, because the member has no role for the
// shard or is leaving. If so, it removes the shard from w.duties.
func (w *worker) retire(shard int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.duties[shard]
	if d.role != "" && w.active.Err() == nil {
		return false
	}
	d.cancel(nil)
	delete(w.duties, shard)
	return true
}

// host runs one replica of a shard, through any number of promotions and demotions.
func (w *worker) host(shard int) {
	cfg := &w.member.cfg
	replica, stop := context.WithCancelCause(w.alive)
	warm := make(chan struct{})
	var callback sync.WaitGroup
	defer callback.Wait()
	if cfg.Replica == nil {
		close(warm)
	} else {
		callback.Go(func() {
			cfg.Replica(replica, shard, sync.OnceFunc(func() { close(warm) }))
			stop(cfg.Lost(errReplicaReturned))
		})
	}
	marker := &ephemeral{session: w.session, path: markerPath(cfg.Path, shard, w.id)}
	defer marker.remove()
	defer stop(cfg.Moved)
	for replica.Err() == nil && w.active.Err() == nil {
		d := w.duty(shard)
		if d.role == "" {
			return
		}
		ctx, release := steps.JoinContexts(d.ctx, replica)
		select {
		case <-warm:
			w.perform(ctx, shard, d.role, marker)
		case <-ctx.Done():
		}
		release()
	}
}

// perform acts as the shard's primary, or advertises this member as a ready secondary, until ctx is
// done. The shard must already be loaded. Errors are retried.
func (w *worker) perform(ctx context.Context, shard int, role Role, marker *ephemeral) {
	cfg := &w.member.cfg
	var backoff retry.Backoff
	for logged := false; ctx.Err() == nil; _ = backoff.Wait(ctx) {
		var err error
		if role == Primary {
			err = cfg.Own(ctx, w.id, shard)
		} else if err = marker.create(ctx, cfg.Endpoint.Encode(w.id)); err == nil {
			<-ctx.Done()
		}
		if err != nil && ctx.Err() == nil && !logged {
			logged = true
			cfg.Logger.Warn("cannot take over shard; retrying", "shard", shard, "role", role,
				"error", err)
		}
	}
}
