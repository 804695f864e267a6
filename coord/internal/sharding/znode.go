package sharding

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// ephemeral is an ephemeral znode with a unique name, so that its creation is idempotent.
type ephemeral struct {
	session  *session.Session
	path     string
	mayExist bool
}

// create creates the znode, and retries transient errors until ctx is done. After any result, the
// caller must call remove.
func (e *ephemeral) create(ctx context.Context, data []byte) error {
	op := createOp(e.path, data)
	op.Mode = tiers.Ephemeral
	return retry.Do(ctx, steps.Retryable, func() error {
		err := e.submit(ctx, op)
		if errors.Is(err, tiers.ErrNodeExists) {
			err = nil
		}
		e.mayExist = e.mayExist || err == nil || errors.Is(err, tiers.ErrUnknownOutcome)
		return err
	})
}

// remove deletes the znode. It blocks at most until the session ends, which also deletes it.
func (e *ephemeral) remove() {
	if ctx := e.session.Context(); e.mayExist && ctx.Err() == nil {
		_ = retry.Do(ctx, steps.Retryable, func() error { return e.submit(ctx, deleteOp(e.path)) })
	}
	e.mayExist = false
}

func (e *ephemeral) submit(ctx context.Context, op tiers.Op) error {
	_, err := tiers.Do(ctx, e.session.Tier(),
		tiers.Txn{Session: e.session.ID(), Ops: []tiers.Op{op}})
	return err
}

func createOp(path string, data []byte) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: data, Mode: tiers.Persistent,
		ACL: tiers.OpenACL}
}

func setOp(path string, data []byte) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: data, Version: tiers.AnyVersion}
}

func deleteOp(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}
