package data

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// replaceByVersion implements replace for a cluster or tier that cannot compare zxids. It compares
// them just before the write, and reports a znode that was recreated after that.
func replaceByVersion(
	ctx context.Context, t tiers.Tier, path string, value []byte, old *tiers.Stat,
) (tiers.Stat, error) {
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, Fresh: true})
	if err != nil {
		return tiers.Stat{}, err
	}
	if v.Stat.Czxid != old.Czxid || v.Stat.Mzxid != old.Mzxid {
		return tiers.Stat{}, tiers.ErrBadVersion
	}
	stat, err := putAnySize(ctx, t, path, value, optionsOf(path, IfVersion(old.Version)))
	if err == nil && stat.Czxid != old.Czxid {
		return stat, ErrRecreated
	}
	return stat, err
}
