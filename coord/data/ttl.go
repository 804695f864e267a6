package data

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// A tier ignores the TTL of a write to a znode that has none, and no operation can test for one. A
// Put with a TTL therefore reads the znode first. Only the creation of a znode decides whether it
// has a TTL, so a check of its Czxid extends the result of that read to the write.

var errNoTTL = fmt.Errorf("%w without a TTL, and a write cannot add one: delete the znode first, or write it without a TTL",
	tiers.ErrNodeExists)

// ttlTarget describes the znode that a Put with a TTL would write.
type ttlTarget struct {
	exists  bool
	refusal error      // not nil if the znode has no TTL, or the caller may not read it
	guard   []tiers.Op // fails for any other znode; nil if the tier cannot compare zxids
}

// readTTLTarget reads the znode at path. Unless fresh is set, any member's state is sufficient.
func readTTLTarget(ctx context.Context, t tiers.Tier, path string, fresh bool) (ttlTarget, error) {
	c, err := steps.AwaitContract(ctx, t, path)
	if err != nil {
		return ttlTarget{}, err
	}
	q := tiers.Query{Path: path, Want: tiers.WantACL, Fresh: fresh && c.ReplicatedZxids, Prefix: !fresh}
	v, err := t.Read(ctx, q)

	z := ttlTarget{exists: !errors.Is(err, tiers.ErrNoNode)}
	switch {
	case errors.Is(err, tiers.ErrNoAuth):
		z.refusal = fmt.Errorf("%w: a write with a TTL needs read permission, to confirm that the znode has one",
			tiers.ErrNoAuth)
	case err != nil && z.exists:
		return ttlTarget{}, err
	case v.MarksTTLs && !v.HasTTL:
		z.refusal = errNoTTL
	case c.ExtendedOps:
		z.guard = []tiers.Op{steps.SameZnode(path, v.Stat.Czxid)}
	}
	return z, nil
}

// putWithTTL is like put, but refuses a znode that has no TTL.
func putWithTTL(
	ctx context.Context, t tiers.Tier, path string, value []byte, c options,
) (tiers.Stat, error) {
	// A stale read saves a round trip, and at worst causes another attempt.
	for fresh := !c.isNone(); ; fresh = true {
		z, err := readTTLTarget(ctx, t, path, fresh)
		switch {
		case err != nil:
			return tiers.Stat{}, err
		case z.refusal != nil && fresh:
			return tiers.Stat{}, z.refusal
		case z.refusal != nil:
			continue
		case z.guard == nil:
			return put(ctx, t, path, value, c)
		}

		guarded := c
		guarded.checks = slices.Concat(c.checks, z.guard)
		guarded.missing = c.isNone() && !z.exists
		stat, err := put(ctx, t, path, value, guarded)
		if guarded.missing && err != nil && steps.IgnoreExisting(ctx, t, path, err) == nil {
			continue
		}
		if !c.isNone() || !steps.IsConflict(err) {
			return stat, err
		}
	}
}

// readTTLTargets returns the targets of the steps that renew a TTL, by path.
func readTTLTargets(ctx context.Context, t tiers.Tier, list []step) (map[string]ttlTarget, error) {
	var paths []string
	for i := range list {
		if s := &list[i]; s.renews() {
			paths = append(paths, s.path)
		}
	}
	targets := make([]ttlTarget, len(paths))
	err := steps.Each(len(paths), func(i int) (err error) {
		targets[i], err = readTTLTarget(ctx, t, paths[i], true)
		return err
	})
	byPath := make(map[string]ttlTarget)
	for i, path := range paths {
		byPath[path] = targets[i]
	}
	return byPath, err
}
