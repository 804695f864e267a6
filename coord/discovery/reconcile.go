package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/cleanup"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

const (
	// closeTimeout limits how long Close waits for the deregistration.
	closeTimeout = 5 * time.Second
	// handOverTime is how long a registration waits before it recreates a deleted znode, in case
	// another session is taking it over with a delete followed by a create. It is shorter than
	// drainPropagation.
	handOverTime = 500 * time.Millisecond
	// finalStateDelay is the pause between writing an instance's final state and deleting its
	// znode, on tiers without transactions. Without it, watchers on other members might see only
	// the deletion.
	finalStateDelay = 100 * time.Millisecond
	// replacedRecheck is how often a replaced instance checks whether its ID is free. Its watch
	// reports no deletion of a znode that it may not read.
	replacedRecheck = time.Minute
	// replacedWarningDelay is how long an instance must stay replaced before it logs a warning. An
	// application that replaces its own registration closes the previous one sooner.
	replacedWarningDelay = time.Second
)

// wanted is the desired state of a registration's znode.
type wanted struct {
	there  bool
	data   []byte
	change uint64 // sequence number of the update that produced data
}

// reconcile brings the znode to its desired state. If the instance should be registered, the znode
// is owned by the current session and holds the current data; otherwise it is deleted.
func (r *Registration) reconcile(ctx context.Context) error {
	r.mu.Lock()
	want := wanted{there: r.checkErr == nil, data: r.is.Data, change: r.change}
	r.mu.Unlock()
	var err error
	if want.there {
		err = r.enter(ctx, &want)
	} else {
		err = r.remove(ctx, nil)
	}
	if err != nil && !errors.Is(err, ErrReplaced) {
		r.watcher.markDirty()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = err
	r.registered = want.there && err == nil
	close(r.step)
	r.step = make(chan struct{})
	return err
}

// enter registers the instance: it ensures that its znode exists, belongs to the current session,
// holds the latest data and is watched.
func (r *Registration) enter(ctx context.Context, want *wanted) error {
	s, err := r.node.Session(ctx)
	if err != nil {
		return err
	}
	if err := cleanup.Await(ctx, s, r.path); err != nil {
		return fmt.Errorf("%s: the previous registration is still being removed: %w", r.path, err)
	}
	if r.watch == nil { // later requests are ordered after the watch, so they need not wait for it
		r.watch = r.tier.Follow(context.WithoutCancel(ctx), tiers.Query{
			Path: r.path, Want: tiers.WantNothing, Session: s.ID(),
			Watch: &tiers.WatchSpec{Watcher: &r.watcher, Scope: tiers.ScopePersistent},
		}, nil)
	}
	err = r.own(ctx, s, want)
	if err != nil && !errors.Is(err, ErrReplaced) {
		return err
	}
	return cmp.Or(r.awaitWatch(ctx), err) // a replaced instance depends on the watch too
}

// awaitWatch waits until the watch that enter has requested is set.
func (r *Registration) awaitWatch(ctx context.Context) error {
	if _, err := r.watch.Wait(ctx); err == nil {
		return nil
	}
	if ctx.Err() != nil { // the instance is registered; the next reconcile checks the watch
		r.watcher.markDirty()
		return nil
	}
	// Fall back to AddWatch. Setting the watch with a read fails if the replica is more stale than
	// the path's route allows, but AddWatch has no such limit.
	if err := r.tier.AddWatch(r.path, tiers.ScopePersistent, &r.watcher); err != nil {
		return err
	}
	r.watch = tiers.Completed(tiers.Receipt{}, nil)
	r.watcher.markDirty()
	return nil
}

// unwatch removes the watch, even if the request that sets it is still in flight.
func (r *Registration) unwatch() {
	if r.watch != nil {
		r.watch.Then(func(tiers.Receipt, error) {
			r.tier.Unwatch(&r.watcher, "", tiers.ScopeAny)
		})
	}
}

// readStat reads the current metadata of the registration's znode.
func (r *Registration) readStat(ctx context.Context) (tiers.View, error) {
	r.watcher.clearDirty()
	return r.tier.Read(ctx, tiers.Query{Path: r.path, Want: tiers.WantStat})
}

// known returns the znode's metadata, and avoids a read if the cached state is still valid.
func (r *Registration) known(ctx context.Context, s *session.Session) (tiers.View, error) {
	switch {
	case !r.entered:
		// On first registration, assume that the znode is missing. The create fails if it is not.
		return tiers.View{}, tiers.ErrNoNode
	case r.session == s && r.there && !r.watcher.isDirty():
		return tiers.View{Stat: r.seen}, nil
	case r.session == nil && r.sessions[r.seen.EphemeralOwner] && !r.watcher.isDirty():
		// The takeover must arrive before the cluster ends the previous session. In a busy process,
		// one more round trip can take longer than that. The event of another process's takeover
		// would have arrived before the response that opened s.
		return tiers.View{Stat: r.seen}, nil
	}
	return r.readStat(ctx)
}

// own ensures that the instance's znode exists, belongs to session s and holds the latest data.
// After the first registration, it fails with ErrReplaced if another process owns the znode.
func (r *Registration) own(ctx context.Context, s *session.Session, want *wanted) error {
	r.sessions[s.ID()] = true
	for view, err := r.known(ctx, s); ; view, err = r.readStat(ctx) {
		owner := view.Stat.EphemeralOwner
		switch {
		case err == nil && owner == s.ID():
			r.markEntered(s)
			r.session, r.writer, r.there = s, s, true
			if r.isWritten(want) {
				return r.adoptExternalMark(ctx, want, &view.Stat)
			}
			var done bool
			if done, err = r.write(ctx, s, want, &view.Stat); done {
				return nil
			}
		case err == nil && owner == 0:
			switch err = deleteRemovalMarker(ctx, r.tier, r.path); {
			case errors.Is(err, tiers.ErrNoNode):
				err = nil
			case errors.Is(err, errRegistered), errors.Is(err, tiers.ErrNoAuth):
				return &tiers.OpError{Op: "register", Path: r.path,
					Err: fmt.Errorf("%w and is not ephemeral: delete it", tiers.ErrNodeExists)}
			}
		case err == nil && r.entered && !r.sessions[owner]:
			r.seen, r.there = view.Stat, true
			return fmt.Errorf("%s: %w", r.path, ErrReplaced)
		case err == nil:
			err = r.takeOver(ctx, s, want, &view.Stat)
		case errors.Is(err, tiers.ErrNoNode) && r.there && !r.tier.Contract(r.path).Multi:
			// A takeover by another session starts with a delete. Wait before recreating the znode,
			// so that the two sessions do not compete for it.
			r.there, err = false, nil
			if retry.Sleep(ctx, handOverTime) != nil {
				return ctxerr.Of(ctx)
			}
		case errors.Is(err, tiers.ErrNoNode):
			var done bool
			if done, err = r.create(ctx, s, want); done {
				r.session, r.there = s, true
				return nil
			}
		}
		if errors.Is(err, tiers.ErrUnknownOutcome) {
			err = r.settle(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// markEntered records that the instance has been registered, in session s.
func (r *Registration) markEntered(s *session.Session) {
	if !r.entered {
		r.entered, r.log = true, steps.LoggerOf(s)
	}
}

// wasReplaced reports whether another process owned the znode when the registration last saw it.
func (r *Registration) wasReplaced() bool {
	return r.entered && !r.sessions[r.seen.EphemeralOwner]
}

// do applies ops in session s, and records what a later removal has to undo.
//
// If at is not nil, ops are meant for the znode that it describes. On tiers with zxid checks, do
// fails with ErrBadVersion if another znode has replaced that one. A version cannot show that,
// because every znode starts with the same.
func (r *Registration) do(
	ctx context.Context, s *session.Session, at *tiers.Stat, ops ...tiers.Op,
) (tiers.Receipt, error) {
	var checks []tiers.Op
	if at != nil {
		checks = []tiers.Op{{Kind: tiers.OpCheckCzxid, Path: r.path, AsOf: at.Czxid}}
	}

	// Several replaced instances create the znode at the same moment. On an eventual route, the
	// losers' znodes would remain hidden, and appear when the winner's session ends.
	txn := tiers.Txn{Session: s.ID(), Ops: ops}
	txn.Exclusive = r.wasReplaced() && ops[0].Kind == tiers.OpCreate

	receipt, err := steps.Swap(ctx, r.tier, txn, checks...)
	if err == nil || errors.Is(err, tiers.ErrUnknownOutcome) {
		r.writer, r.unsettled = s, err
	}
	return receipt, err
}

// settle waits until no earlier write of the registration can still be applied.
func (r *Registration) settle(ctx context.Context) error {
	if r.unsettled == nil {
		return nil
	}
	err := steps.Settle(ctx, r.tier, r.writer.ID(), r.path, r.unsettled)
	if err == nil {
		r.unsettled = nil
	}
	return err
}

// isWritten reports whether the given update of the instance has been written to its znode.
func (r *Registration) isWritten(want *wanted) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.written == want.change
}

// markWritten records that the given update of the instance has been written to its znode.
func (r *Registration) markWritten(want *wanted) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written = max(r.written, want.change)
}

// submit executes an operation that writes the instance's data, and records the znode's resulting
// metadata. It returns false if the znode must be read again.
func (r *Registration) submit(
	ctx context.Context, s *session.Session, want *wanted, at *tiers.Stat, op tiers.Op,
) (bool, error) {
	r.watcher.expect(want.data)
	done, err := r.do(ctx, s, at, op)
	r.watcher.written()
	if err != nil {
		return false, err
	}
	r.markEntered(s)
	r.markWritten(want)
	r.seen = done.Results[0].Stat
	return r.seen.EphemeralOwner == s.ID(), nil
}

// write updates the data of the znode that at describes, unless another session has replaced it. It
// returns false if the znode must be read again.
func (r *Registration) write(
	ctx context.Context, s *session.Session, want *wanted, at *tiers.Stat,
) (bool, error) {
	op := tiers.Op{Kind: tiers.OpSetData, Path: r.path, Data: want.data, Version: at.Version}
	if r.noVersions {
		op.Version = tiers.AnyVersion
	}
	done, err := r.submit(ctx, s, want, at, op)
	if steps.Unsupported(err) && !r.noVersions {
		// The eventual tier accepts a version only from the znode's owner, so the write has met
		// another session's znode. A custom tier may accept no version at all.
		view, readErr := r.readStat(ctx)
		if readErr != nil || view.Stat.EphemeralOwner != s.ID() {
			return false, nil
		}
		r.noVersions = true
		return r.write(ctx, s, want, at)
	}
	if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrBadVersion) {
		return false, nil
	}
	return done, err
}

// create creates the znode. It returns false if the znode must be read again to determine its
// owner.
func (r *Registration) create(
	ctx context.Context, s *session.Session, want *wanted,
) (bool, error) {
	done, err := r.submit(ctx, s, want, nil, r.createOp(want))
	if errors.Is(err, tiers.ErrNoNode) && !errors.Is(err, tiers.ErrUnknownOutcome) &&
		servicedir.Start(ctx, r.tier, s.ID(), steps.Parent(r.path)) {
		done, err = r.submit(ctx, s, want, nil, r.createOp(want))
	}
	switch {
	case errors.Is(err, tiers.ErrNodeExists):
		return false, nil
	case errors.Is(err, tiers.ErrNoNode):
		return false, servicedir.Create(ctx, r.tier, steps.Parent(r.path))
	}
	return done, err
}

// takeOver replaces the znode that at describes with one owned by s. It uses one transaction, so
// that watchers never see the instance missing. The eventual tier accepts that although its
// contract has no Multi. If the tier refuses, takeOver only deletes the znode.
func (r *Registration) takeOver(
	ctx context.Context, s *session.Session, want *wanted, at *tiers.Stat,
) error {
	done, err := r.do(ctx, s, at, r.deleteOp(), r.createOp(want))
	switch {
	case err == nil:
		r.markEntered(s)
		r.markWritten(want)
		r.seen = done.Results[1].Stat
	case errors.Is(err, tiers.ErrContract):
		_, err = r.do(ctx, s, at, r.deleteOp())
	}
	if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrBadVersion) {
		return nil
	}
	return err
}

func (r *Registration) deleteOp() tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: r.path, Version: tiers.AnyVersion}
}

func (r *Registration) createOp(want *wanted) tiers.Op {
	return servicedir.WithParents(steps.Create(r.path, want.data, tiers.Ephemeral))
}

// remove deletes the instance's znode unless another session owns it. If final data is given, it is
// written first, so that watchers can tell that the removal is intentional.
func (r *Registration) remove(ctx context.Context, last []byte) error {
	if r.writer == nil || r.writer.Context().Err() != nil {
		return nil // any znode is deleted with its session
	}
	err := r.settle(ctx)
	if err == nil {
		err = r.delete(ctx, last)
	}
	if err == nil || errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrSessionExpired) {
		r.there = false
		return nil
	}
	return err
}

// delete implements remove, once no earlier write can still be applied.
func (r *Registration) delete(ctx context.Context, last []byte) error {
	view, err := r.tier.Read(ctx, tiers.Query{Path: r.path, Want: tiers.WantStat})
	if err != nil || !r.sessions[view.Stat.EphemeralOwner] {
		return err
	}

	ops := []tiers.Op{
		{Kind: tiers.OpSetData, Path: r.path, Data: last, Version: tiers.AnyVersion}, r.deleteOp(),
	}
	switch {
	case last == nil:
		ops = ops[1:]
	case !r.tier.Contract(r.path).Multi:
		// Errors are ignored: without its final Draining state, the instance merely appears to have
		// crashed.
		_, _ = r.write(ctx, r.writer, &wanted{data: last}, &view.Stat)
		_ = retry.Sleep(ctx, finalStateDelay)
		return r.delete(ctx, nil) // a successor may have taken the znode over meanwhile
	}
	_, err = r.do(ctx, r.writer, &view.Stat, ops...)
	if errors.Is(err, tiers.ErrBadVersion) {
		return r.delete(ctx, last)
	}
	return err
}

// leave starts the final deregistration, which lets watchers know that the removal is intentional.
// It waits for the result until ctx is done, but at most for closeTimeout.
func (r *Registration) leave(ctx context.Context) error {
	s, last := r.writer, r.finalData()
	if s == nil {
		return nil
	}
	isPrecaution := r.wasReplaced() && r.unsettled == nil
	task := cleanup.Start(s, r.path, func(ctx context.Context) error { return r.remove(ctx, last) })
	if isPrecaution {
		return nil // the instance is not registered, so an outage must not delay the caller
	}
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	err := task.Wait(ctx)
	switch {
	case s.Context().Err() != nil:
		return nil // the znode is deleted with its session
	case errors.Is(err, tiers.ErrUnknownOutcome):
		return fmt.Errorf("%s is removed as soon as the cluster is reachable: %w", r.path, err)
	}
	return err
}

// finalData returns the Draining state to write just before the znode is deleted. It returns nil if
// watchers have already seen that state, or if the data has a custom format.
func (r *Registration) finalData() []byte {
	r.mu.Lock()
	last, written := r.is.clone(), r.written == r.change
	r.mu.Unlock()
	drains := last.State == Draining
	if last.Data != nil || drains && written && time.Since(last.Since) >= finalStateDelay {
		return nil
	}
	if !drains {
		last.State, last.Since, last.By, last.Why = Draining, time.Now(), "", "closed"
	}
	if last.complete(&last, r.service, r.born) != nil {
		return nil
	}
	return last.Data
}
