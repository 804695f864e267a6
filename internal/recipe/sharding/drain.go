package sharding

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

func drainedPath(group string) string { return group + "/drained" }

func drainPath(group, name string) string {
	return drainedPath(group) + "/" + hex.EncodeToString([]byte(name))
}

// SetDrained stores or removes an operator's request to drain the instances with the given name.
// Removing a request that does not exist fails with tiers.ErrBadArguments.
func SetDrained(ctx context.Context, t tiers.Tier, group, name string, drained bool) error {
	path := drainPath(group, name)
	retried := false // an earlier attempt may have deleted the request
	return retry.Do(ctx, retry.Transient, func() error {
		if drained {
			return steps.MakeAll(ctx, t, path)
		}
		err := steps.Apply(ctx, t, steps.Delete(path))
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

// warnIfDrained logs a warning if an operator has drained this member's name. The drain never
// expires, because it guards data, so it can stem from an earlier instance.
func (m *Member) warnIfDrained(ctx context.Context, t tiers.Tier) {
	query := tiers.Query{Path: drainPath(m.cfg.Path, m.cfg.Self.Name), Want: tiers.WantStat}
	var v tiers.View
	err := retry.Do(ctx, retry.Transient, func() (err error) {
		v, err = t.Read(ctx, query)
		return err
	})
	if err != nil {
		return
	}
	m.cfg.Logger.Warn(`the shard instance starts drained and receives no shards; if the drain was meant for an earlier instance with this name, undo it with "strata shards drain --undo"`,
		"name", m.cfg.Self.Name, "reason", "an operator drained this name",
		"age", max(time.Since(time.UnixMilli(v.Stat.Ctime)), 0).Round(time.Second))
}
