package stage

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// Vouched reports whether the new value that a rollout holds for path came from a client with
// permission to write path. The evidence is that one transaction both created the staged value and
// rewrote the znode at path, and that neither has changed since. Vouched reads a state no older
// than the given zxid, and returns tiers.ErrNoNode if either znode is missing.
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
