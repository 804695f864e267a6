package stage

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// Vouched reports whether the staged value for path was written by a client that may write path,
// and neither znode has changed since. The evidence is that the transaction that created the staged
// value also rewrote the target. Vouched reads a state at zxid least or later, and returns
// tiers.ErrNoNode if either znode is missing.
func Vouched(
	ctx context.Context, t tiers.Tier, release, path string, least tiers.Zxid,
) (bool, error) {
	read := func(path string) (tiers.Stat, error) {
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, AtLeast: least,
			Prefix: true})
		return v.Stat, err
	}
	next, err := read(ValuePath(release, path))
	if err != nil {
		return false, err
	}
	is, err := read(path)
	return err == nil && next.Czxid == is.Mzxid && next.Mzxid == next.Czxid, err
}
