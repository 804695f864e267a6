package lock

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Inside represents a participant that has entered a [DoubleBarrier]. The caller must call Leave,
// even if Context is already done. Its methods are safe for concurrent use.
type Inside struct {
	queue *queue
	held  *Held
	round tiers.Zxid // identifies the round: all older participants belong to it; immutable

	left bool // deletion of the participant's znode has started; guarded by claim.writing
}

// Context returns a context that is canceled when the participant is lost or leaves the barrier.
// Its cause is a [*LostError] or [ErrReleased], respectively.
func (in *Inside) Context() context.Context { return in.held.Context() }

// State returns the participant's current state, like [Held.State].
func (in *Inside) State() State { return in.held.State() }

// Leave blocks until every participant that entered the barrier together with this one has left or
// lost its session. It returns a [*LostError] if this participant had already been lost.
//
// Context is canceled only when Leave releases the participant's znode. One participant of each
// group keeps its znode until all others have left, so stop your work before you call Leave.
//
// If ctx is done first, the error wraps the cause of ctx. The participant still leaves, as soon as
// the cluster is reachable, and calling Leave again resumes waiting for the others. If the caller
// instead enters again, it may be admitted together with participants that are still leaving.
func (in *Inside) Leave(ctx context.Context) error {
	return in.held.claim.writing.do(ctx, in.leaveOrRelease)
}

func (in *Inside) leaveOrRelease(ctx context.Context) error {
	err := in.leave(ctx)
	if err == nil {
		return nil
	}
	if !in.left {
		in.left = true
		_ = in.held.claim.release(ctx) // on failure, the znode is deleted in the background
	}
	in.held.claim.dropUnusedReady()
	return fmt.Errorf("leave %s: %w", in.held.claim.dir, ctxerr.Add(ctx, err))
}

func (in *Inside) leave(ctx context.Context) error {
	if in.left { // finish the release that an earlier call started
		if err := in.held.claim.release(ctx); err != nil {
			return err
		}
	}
	wake := notify.NewSignal()
	later := make(map[string]bool) // participants known to belong to later rounds
	var attempts retry.Attempts
	for {
		over, err := in.step(ctx, wake, later, &attempts)
		switch {
		case over:
			return attempts.Explain(ctx, err)
		case err != nil:
			if err := attempts.Retry(ctx, retry.Transient, err); err != nil {
				return err
			}
		default:
			attempts.Reset()
		}
	}
}

// step lists the participants that remain in the double barrier, waits for one of them to leave,
// and reports whether waiting has finished. The participant with the lowest name stays until all
// others have left; the others delete their znodes and wait for it. Each participant thus watches
// only one other znode.
func (in *Inside) step(
	ctx context.Context, wake notify.Signal, later map[string]bool, attempts *retry.Attempts,
) (over bool, err error) {
	c := in.held.claim
	if !in.left && c.ctx.Err() != nil {
		return true, context.Cause(c.ctx)
	}
	// Once the participant has left, it can continue to wait with a new session.
	s, err := in.queue.session(ctx)
	if err != nil {
		return false, err
	}
	t := steps.Consistent(s.Tier())
	defer t.Unwatch(wake, "", tiers.ScopeAny)
	view, err := t.Read(ctx, tiers.Query{Path: c.dir, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return false, err
	}
	mine := c.names[0]
	others := slices.DeleteFunc(participants(view.Children),
		func(name string) bool { return name == mine || later[name] })
	if len(others) == 0 {
		// This participant is the last of its group to leave, so close the barrier. That is safe
		// because no later group can have entered while this participant's znode exists.
		if err := dropReady(ctx, t, c.dir, in.round); err != nil {
			return false, err
		}
		return true, in.deleteOwnZnode(ctx)
	}
	other := others[0]
	if !in.left && mine < other {
		other = others[len(others)-1]
	} else if err := in.deleteOwnZnode(ctx); err != nil {
		return true, err
	}
	view, err = t.Read(ctx, tiers.Query{
		Path: c.dir + "/" + other, Want: tiers.WantStat, Watch: &tiers.WatchSpec{Watcher: wake,
			Scope: tiers.ScopeData}})
	if err != nil || view.Stat.Czxid > in.round {
		if err == nil {
			later[other] = true
		} else if errors.Is(err, tiers.ErrNoNode) {
			err = nil
		}
		return false, err
	}
	attempts.Forget()
	ended := c.ctx.Done()
	if in.left {
		ended = nil
	}
	select {
	case <-wake:
	case <-recheckTimer():
	case <-ended:
	case <-s.Context().Done():
	case <-ctx.Done():
		return true, ctxerr.Of(ctx)
	}
	return false, nil
}

// deleteOwnZnode deletes the participant's znode, unless an earlier call has done so.
func (in *Inside) deleteOwnZnode(ctx context.Context) error {
	if in.left {
		return nil
	}
	in.left = true
	return in.held.claim.release(ctx)
}
