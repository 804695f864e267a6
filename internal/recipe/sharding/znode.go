package sharding

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// ephemeral is an ephemeral znode with a unique name, so that its creation is idempotent.
type ephemeral struct {
	session          *session.Session
	path             string
	exists, mayExist bool
}

// create creates the znode, and retries transient errors until ctx is done. After any result, the
// caller must call remove.
func (e *ephemeral) create(ctx context.Context, data []byte) error {
	return retry.Do(ctx, retry.Transient, func() error {
		err := e.submit(ctx, steps.Create(e.path, data, tiers.Ephemeral))
		if errors.Is(err, tiers.ErrNodeExists) {
			err = nil
		}
		e.exists = err == nil
		e.mayExist = e.mayExist || err == nil || errors.Is(err, tiers.ErrUnknownOutcome)
		return err
	})
}

// ensure is like create, but also creates missing ancestors, and does nothing if it has succeeded
// before.
func (e *ephemeral) ensure(ctx context.Context, data []byte) error {
	if e.exists {
		return nil
	}
	err := e.create(ctx, data)
	if errors.Is(err, tiers.ErrNoNode) {
		if err = steps.MakeAll(ctx, e.session.Tier(), steps.Parent(e.path)); err == nil {
			err = e.create(ctx, data)
		}
	}
	return err
}

// awaitDeletion returns nil when another client has deleted the znode.
func (e *ephemeral) awaitDeletion(ctx context.Context) error {
	t := steps.Consistent(e.session.Tier())
	err := watchData(ctx, t, e.path, func([]byte) error { return nil })
	if errors.Is(err, tiers.ErrNoNode) {
		e.exists = false
		return nil
	}
	return err
}

// watchData calls apply with a znode's data, and again after each change. It returns when ctx is
// done, apply fails or the znode does not exist.
func watchData(ctx context.Context, t tiers.Tier, path string, apply func([]byte) error) error {
	wake := notify.NewSignal()
	defer t.Unwatch(wake, "", tiers.ScopeAny)
	loop := notify.Loop{Wake: wake, Retryable: retry.Transient}
	return loop.Run(ctx, func() (bool, error) {
		view, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData,
			Watch: &tiers.WatchSpec{Watcher: wake, Scope: tiers.ScopeData}})
		if err == nil {
			err = apply(view.Data)
		}
		return false, err
	})
}

// remove deletes the znode. It blocks at most until the session ends, which also deletes it.
func (e *ephemeral) remove() {
	if e.mayExist {
		_ = steps.Discard(e.session, e.path).Wait(context.Background())
	}
	e.exists, e.mayExist = false, false
}

func (e *ephemeral) submit(ctx context.Context, op tiers.Op) error {
	return steps.ApplyInSession(ctx, e.session.Tier(), e.session.ID(), op)
}
