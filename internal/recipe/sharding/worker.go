package sharding

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Role is what a member does for a shard. The zero value means nothing.
type Role string

// The roles, as they are stored.
const (
	Primary   Role = "primary"
	Secondary Role = "secondary"
)

// retained is the role for a copy from an earlier registration, until the coordinator has decided
// on it. The worker treats it like Secondary. It is never stored.
const retained Role = "retained"

// worker carries out the assignments of one registration, with one goroutine per shard. When the
// registration ends, it stops the primaries and leaves the replicas to its successor.
type worker struct {
	member  *Member
	session *session.Session
	id      string
	active  context.Context // its cause is passed on to the primaries
	running sync.WaitGroup

	mu        sync.Mutex    // guards the fields below
	duties    map[int]*duty // has an entry for each running goroutine
	healthErr error         // while it is set, no primary runs
}

// duty is the current role for a shard. Its context is canceled when the role changes.
type duty struct {
	role   Role
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// newWorker returns a worker that stops when active is done. The caller must then call wait.
func newWorker(active context.Context, m *Member, s *session.Session, id string) *worker {
	return &worker{member: m, session: s, id: id, active: active, duties: make(map[int]*duty)}
}

// wait blocks until all shards' goroutines have exited. No call to update may follow.
func (w *worker) wait() { w.running.Wait() }

// adopt takes over the replicas of earlier registrations, and returns once it has published them.
// The member registers afterwards, so that the coordinator sees it together with its copies.
func (w *worker) adopt() error {
	replicas := w.member.currentReplicas()
	shards := slices.Collect(maps.Keys(replicas))
	return steps.Each(len(shards), func(i int) error {
		shard, r := shards[i], replicas[shards[i]]
		mark := newMarker(w.session, &w.member.cfg, shard, w.id)
		var err error
		if r.ctx.Err() == nil {
			err = mark.publish(w.active, r.isLoaded())
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.duties[shard] = w.newDuty(retained)
		w.running.Go(func() { w.run(shard, r, mark) })
		return err
	})
}

// follow applies the instance's assignments. It fails with tiers.ErrNoNode if the group or the
// registration has been deleted.
func (w *worker) follow(ctx context.Context) error {
	var helpers sync.WaitGroup
	defer helpers.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	t, g := steps.Consistent(w.session.Tier()), &w.member.cfg.Group
	helpers.Go(func() {
		stop(watchData(ctx, t, TablePath(g.Path), func(data []byte) error {
			if stored, err := DecodeSpec(data); err != nil || stored != g.Spec {
				return tiers.ErrNoNode // the group has been replaced
			}
			return nil
		}))
	})
	dir := g.assignmentsPath() + "/" + w.id
	stop(Follow(ctx, t, dir, func(u Update) (bool, error) {
		roles, removes := make(map[int]Role), u.Reset
		var seat Seat
		for i := range u.Changes {
			c := &u.Changes[i]
			n, isShard := parseShard(strings.TrimPrefix(c.Path, dir+"/"))
			if c.Path == dir {
				seat, _ = decodeSeat(c.Data)
			} else if isShard && n < g.Spec.Shards {
				roles[n], removes = decodeAssignment(c).Role, removes || c.Deleted
			}
		}
		if removes {
			// The coordinator also deletes the assignments of an expired session, perhaps before
			// this process notices the expiry. That must not unload any shard.
			if err := retry.Do(ctx, retry.Transient, func() error {
				_, err := t.Read(ctx, tiers.Query{Path: g.instancePath(w.id)})
				return err
			}); err != nil {
				return true, err
			}
		}
		w.update(roles, u.Reset)
		if seat.Process != "" {
			w.takeSeat()
			w.member.respondToProbe(seat.Probe)
		}
		return false, nil
	}))
	return context.Cause(ctx)
}

// update changes the roles for the given shards. If complete is set, it removes all other assigned
// roles.
func (w *worker) update(roles map[int]Role, complete bool) {
	defer w.member.update(w.member.checkReady)
	w.mu.Lock()
	defer w.mu.Unlock()
	if complete {
		for shard, d := range w.duties {
			if d.role != retained {
				w.setRole(shard, roles[shard])
			}
		}
	}
	for shard, role := range roles {
		w.setRole(shard, role)
	}
}

// takeSeat is called when the assignments are complete. It unloads the copies from earlier
// registrations that have not been assigned again.
func (w *worker) takeSeat() {
	w.mu.Lock()
	for shard, d := range w.duties {
		if d.role == retained {
			w.setRole(shard, "")
		}
	}
	w.mu.Unlock()
	w.member.update(func() {
		w.member.seated = w
		w.member.checkReady()
	})
}

// setHealthErr stops all primaries because of the given cause, or lets them start if it is nil.
func (w *worker) setHealthErr(cause error) {
	if cause != nil {
		cause = Lost(cause)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.healthErr = cause
	for shard, d := range w.duties {
		if d.role == Primary {
			d.cancel(cause)
			w.duties[shard] = w.newDuty(Primary)
		}
	}
}

// setRole changes one role. The caller must hold w.mu.
func (w *worker) setRole(shard int, role Role) {
	switch d := w.duties[shard]; {
	case d == nil && role == "", d != nil && d.role == role:
		return
	case d != nil:
		d.cancel(ErrMoved)
	default:
		w.running.Go(func() { w.run(shard, nil, newMarker(w.session, &w.member.cfg, shard, w.id)) })
	}
	w.duties[shard] = w.newDuty(role)
}

func (w *worker) newDuty(role Role) *duty {
	ctx, cancel := context.WithCancelCause(w.active)
	return &duty{role, ctx, cancel}
}

// duty returns a shard's current duty. An unhealthy member acts as a secondary instead of a
// primary.
func (w *worker) duty(shard int) duty {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := *w.duties[shard]
	if d.role == Primary && w.healthErr != nil {
		d.role = Secondary
	}
	return d
}

// retire reports whether a shard's goroutine should exit, because the member has no role for the
// shard or the registration has ended. If so, it removes the shard from w.duties.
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

func (w *worker) newTask(shard int, role Role) *Task {
	return &Task{ID: w.id, Shard: shard, member: w.member, key: taskKey{shard, role}}
}

// run hosts a shard until the member has no role for it, and restarts a replica that fails. r is
// the replica of an earlier registration, or nil.
func (w *worker) run(shard int, r *replica, mark *marker) {
	load := w.newTask(shard, Secondary)
	defer load.end()
	var backoff retry.Backoff
	for {
		if r == nil {
			r = w.load(load, mark)
		}
		if r != nil {
			w.host(load, r, mark)
		}
		// Withdraw the copy before its callback returns, which may take long.
		mark.remove()
		if r != nil && (w.active.Err() == nil || w.member.cfg.Replica == nil) {
			w.member.stopReplica(shard, r, ErrMoved)
			if r.err != nil {
				load.finish(r.err)
			}
		}
		r = nil
		if d := w.duty(shard); d.role != "" {
			_ = backoff.Wait(d.ctx)
		}
		if w.retire(shard) {
			w.member.update(func() {}) // wakes the loads that wait for capacity
			return
		}
	}
}

// load starts a replica. It returns nil if the shard is no longer assigned, or after an error.
func (w *worker) load(task *Task, mark *marker) *replica {
	d := w.duty(task.Shard)
	if d.role == "" || d.role == retained || w.active.Err() != nil {
		return nil
	}
	if w.member.cfg.Replica != nil {
		// List the copy before the callback starts. A primary that starts concurrently then either
		// sees the copy, or is seen by it.
		task.finish(nil) // the previous attempt, if the shard was unloaded and assigned again
		task.Start()
		if err := mark.publish(d.ctx, false); err != nil {
			if d.ctx.Err() == nil {
				task.publish(err)
			}
			return nil
		}
		if w.member.await(d.ctx, w.hasCapacity) != nil {
			return nil
		}
	}
	return w.member.startReplica(w.active, task.Shard)
}

// hasCapacity reports whether a replica may start. The coordinator reuses the capacity of a dropped
// copy immediately, but that copy's callback may take a while to return. Assigned copies never wait
// for each other, even above the limit.
func (w *worker) hasCapacity() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if limit := w.member.cfg.Self.MaxCopies; limit == 0 || len(w.duties) <= limit {
		return true
	}
	for _, d := range w.duties {
		if d.role == "" || d.role == retained {
			return false
		}
	}
	return true
}

// host follows a replica through any number of promotions and demotions. It returns when the
// replica has failed, the shard is no longer assigned or the registration has ended.
func (w *worker) host(load *Task, r *replica, mark *marker) {
	if !r.isLoaded() {
		load.Start()
	}
	for r.ctx.Err() == nil && w.active.Err() == nil {
		d := w.duty(load.Shard)
		if d.role == "" {
			return
		}
		ctx, release := leasectx.Join(d.ctx, r.ctx)
		select {
		case <-r.loaded:
			load.Ready()
			w.perform(ctx, load, d.role, mark)
		case <-ctx.Done():
		}
		release()
	}
}

// perform advertises a loaded shard and, if that is the role, acts as its primary, until ctx is
// done. Errors are published and retried.
func (w *worker) perform(ctx context.Context, load *Task, role Role, mark *marker) {
	cfg, task := &w.member.cfg, load
	if role == Primary {
		task = w.newTask(load.Shard, Primary)
		defer task.end()
	}
	var backoff retry.Backoff
	for ; ctx.Err() == nil; _ = backoff.Wait(ctx) {
		var err error
		if role != Primary || cfg.Replica != nil {
			err = mark.publish(ctx, true)
		}
		if err == nil && role == Primary {
			err = cfg.Own(ctx, task)
			if ctx.Err() == nil {
				task.finish(err)
			}
			continue
		} else if err == nil {
			task.Ready()
			err = mark.loaded.awaitDeletion(ctx)
		}
		if err != nil && ctx.Err() == nil {
			task.publish(err)
		}
	}
}
