package steps

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// localReadTimeout limits the first read of RefuseTTL. A member that lags behind its caller and has
// no quorum would delay it indefinitely, whereas the write fails.
const localReadTimeout = 5 * time.Second

// RefuseTTL returns tiers.ErrHasTTL if the znode at path has a TTL, because a value that is written
// there would expire too. Unless fresh is set, it reads the local replica, or at an agent that of
// its member, and needs a quorum only to confirm a refusal. If the read fails, as for a caller that
// may only write, there is no refusal.
//
// Only its creation gives a znode a TTL. The guard, which is nil if the read failed or the tier
// cannot compare zxids, therefore extends the result to a write, however stale the read was. It
// fails with tiers.ErrBadVersion for any znode other than the one that was read.
func RefuseTTL(ctx context.Context, t tiers.Tier, path string, fresh bool) (guard []tiers.Op, err error) {
	c, err := AwaitContract(ctx, t, path)
	if err != nil {
		return nil, nil // the write reports the outage
	}
	t = tiers.Uncached(t) // an agent's cache does not know of TTLs, and need not load the path
	q := tiers.Query{Path: path, Want: tiers.WantACL, Fresh: fresh && c.ReplicatedZxids}
	q.Prefix = c.Linearizable && !q.Fresh

	first, cancel := context.WithTimeout(ctx, localReadTimeout)
	defer cancel()
	v, err := t.Read(first, q)
	if err == nil && v.HasTTL && !q.Fresh && c.ReplicatedZxids { // it may have been deleted since
		q.Fresh, q.Prefix = true, false
		if v, err = t.Read(ctx, q); err != nil && (retry.Transient(err) || ctx.Err() != nil) {
			return nil, err
		}
	}

	switch {
	case err == nil && v.HasTTL:
		return nil, fmt.Errorf("write %s: %w, so the value would expire: delete the znode first, or write it with a TTL",
			path, tiers.ErrHasTTL)
	case err != nil && !errors.Is(err, tiers.ErrNoNode), !c.ExtendedOps:
		return nil, nil
	}
	return []tiers.Op{SameZnode(path, v.Stat.Czxid)}, nil // a missing znode has the zxid 0
}
