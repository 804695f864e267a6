package steps

import (
	"context"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// AwaitContract returns the contract of path, for a caller that rejects an operation which the
// contract does not support.
//
// Until a starting agent has received the routes, its contracts guarantee nothing. AwaitContract
// then reads path, which waits for the start, and fails if no member has responded.
func AwaitContract(ctx context.Context, t tiers.Tier, path string) (tiers.Contract, error) {
	c := t.Contract(path)
	if !guaranteesNothing(c) || !tiers.ValidPath(path) {
		return c, nil
	}
	_, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat})
	c = t.Contract(path)
	if guaranteesNothing(c) && (ctx.Err() != nil || retry.Transient(err)) {
		return c, err
	}
	return c, nil
}

func guaranteesNothing(c tiers.Contract) bool {
	return c == tiers.Contract{Tier: c.Tier, MergedEvents: c.MergedEvents, Generation: c.Generation}
}
