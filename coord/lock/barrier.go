package lock

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Barrier blocks all callers of Wait for as long as it exists. A barrier has no owner: it remains
// until it is removed, even if the process that created it exits.
//
// A Barrier keeps no local state and is safe for concurrent use. It is stored as a persistent
// znode, which is compatible with kazoo's Barrier and Curator's DistributedBarrier.
type Barrier struct{ queue queue }

// NewBarrier returns the barrier at path. It does not contact the cluster.
func NewBarrier(node Node, path string) *Barrier {
	return &Barrier{queue{node: node, path: path, recipe: "a barrier"}}
}

// Create creates the barrier unless it already exists. It retries transient errors until ctx is
// done, in which case the barrier may or may not have been created.
func (b *Barrier) Create(ctx context.Context) error {
	err := b.queue.retryWithSession(ctx, func(s *session.Session) error {
		create := steps.CreateShared(b.queue.path, []byte{})
		for {
			err := steps.ApplyInSession(ctx, s.Tier(), s.ID(), create)
			if errors.Is(err, tiers.ErrNodeExists) {
				if err = b.keep(ctx, s); errors.Is(err, tiers.ErrNoNode) {
					continue
				}
				return err
			}
			if !errors.Is(err, tiers.ErrNoNode) {
				return steps.IgnoreExisting(ctx, s.Tier(), b.queue.path, err)
			}
			if err := steps.MakeSharedParents(ctx, s.Tier(), b.queue.path); err != nil {
				return err
			}
		}
	})
	if err != nil {
		return fmt.Errorf("create barrier %s: %w", b.queue.path, err)
	}
	return nil
}

// keep makes the existing znode permanent if a lock may have created it as a parent; see
// [tiers.Implicit]. It creates and deletes a child, because setting the data would consume the
// watches of kazoo's waiters.
func (b *Barrier) keep(ctx context.Context, s *session.Session) error {
	view, err := b.stat(ctx, s)
	if err == nil && view.Stat.Cversion != 0 && view.Stat.Version == 0 {
		child := steps.Create(b.queue.path+"/barrier-"+s.ID().String(), nil, tiers.Persistent)
		err = steps.ApplyInSession(ctx, s.Tier(), s.ID(), child, steps.Delete(child.Path))
	}
	if errors.Is(err, tiers.ErrNoAuth) { // the barrier belongs to another client
		return nil
	}
	return err
}

// stat reads the metadata of the barrier's znode.
func (b *Barrier) stat(ctx context.Context, s *session.Session) (tiers.View, error) {
	query := tiers.Query{Path: b.queue.path, Want: tiers.WantStat}
	return steps.Consistent(s.Tier()).Read(ctx, query)
}

// Remove deletes the barrier, if it exists, and wakes all waiters. It retries transient errors
// until ctx is done, in which case the barrier may or may not have been removed. A retry does not
// delete a new barrier that another client has created in the meantime.
func (b *Barrier) Remove(ctx context.Context) error {
	var known tiers.Zxid // creation zxid of the barrier to delete
	err := b.queue.retryWithSession(ctx, func(s *session.Session) error {
		view, err := b.stat(ctx, s)
		if err == nil && known != 0 && view.Stat.Czxid != known {
			return nil
		}
		if err == nil {
			known = view.Stat.Czxid
			err = steps.ApplyInSession(ctx, s.Tier(), s.ID(), steps.Delete(b.queue.path))
		}
		if errors.Is(err, tiers.ErrUnknownOutcome) {
			// Wait until the delete has either been applied or can no longer be applied. A delayed
			// delete could otherwise remove a barrier that is created later.
			if err := steps.Settle(ctx, s.Tier(), s.ID(), b.queue.path, err); err != nil {
				return err
			}
		}
		return steps.IgnoreMissing(err)
	})
	if err != nil {
		return fmt.Errorf("remove barrier %s: %w", b.queue.path, err)
	}
	return nil
}

// Wait blocks while the barrier exists. A removal ends the wait even if the barrier is then created
// again. If ctx is done first, the error wraps the cause of ctx. Wait keeps waiting during leader
// elections and loss of quorum.
func (b *Barrier) Wait(ctx context.Context) error {
	wake := notify.NewSignal()
	var awaited tiers.Zxid // creation zxid of the barrier that this call found
	var attempts retry.Attempts
	err := attempts.Do(ctx, retry.Recoverable, func() error {
		s, err := b.queue.session(ctx)
		if err != nil {
			return err
		}
		t := steps.Consistent(s.Tier())
		defer t.Unwatch(wake, "", tiers.ScopeAny)
		for {
			view, err := t.Read(ctx, tiers.Query{
				Path: b.queue.path, Want: tiers.WantStat, Watch: &tiers.WatchSpec{Watcher: wake,
					Scope: tiers.ScopeData}})
			if errors.Is(err, tiers.ErrNoNode) {
				return nil
			} else if err != nil {
				return err
			}

			// A restore can replace the barrier, which no client has then removed. Unlike Create, it
			// raises the version in the same commit.
			restored := view.Stat.Version > 0 && view.Stat.Mzxid == view.Stat.Czxid
			if awaited != 0 && view.Stat.Czxid != awaited && !restored {
				return nil
			}
			awaited = view.Stat.Czxid

			attempts.Forget()
			select {
			case <-wake:
			case <-recheckTimer():
			case <-s.Context().Done():
				// the retry opens a new session, which fails if the node is closed
				return tiers.ErrSessionExpired
			case <-ctx.Done():
				return ctxerr.Of(ctx)
			}
		}
	})
	if err != nil {
		return fmt.Errorf("wait at barrier %s: %w", b.queue.path, ctxerr.Add(ctx, err))
	}
	return nil
}
