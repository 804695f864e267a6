package sharding

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

func drainedPath(group string) string { return group + "/drained" }

// SetDrained stores or removes an operator's request to drain the instances with the given name.
// Removing a request that does not exist fails with tiers.ErrBadArguments.
func SetDrained(ctx context.Context, t tiers.Tier, group, name string, drained bool) error {
	path := drainedPath(group) + "/" + hex.EncodeToString([]byte(name))
	retried := false // an earlier attempt may have deleted the request
	return retry.Do(ctx, retry.Transient, func() error {
		if drained {
			return steps.MakeAll(ctx, t, path)
		}
		_, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{deleteOp(path)}})
		switch {
		case !errors.Is(err, tiers.ErrNoNode):
			retried = true
			return err
		case retried:
			return nil
		}
		return fmt.Errorf("%w: no operator has drained the instance", tiers.ErrBadArguments)
	})
}
