package sharding

import (
	"context"
	"encoding/hex"
	"errors"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

func drainedPath(group string) string { return group + "/drained" }

// SetDrained stores or removes an operator's request to drain the instances with the given name.
func SetDrained(ctx context.Context, t tiers.Tier, group, name string, drained bool) error {
	path := drainedPath(group) + "/" + hex.EncodeToString([]byte(name))
	return retry.Do(ctx, steps.Retryable, func() error {
		if drained {
			return steps.MakeAll(ctx, t, path)
		}
		_, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{deleteOp(path)}})
		if errors.Is(err, tiers.ErrNoNode) {
			return nil
		}
		return err
	})
}
