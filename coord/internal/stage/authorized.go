package stage

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// WriteAuthorized reports whether the new value that a rollout holds for path came from a client
// with permission to write path. The evidence is that one transaction both created the staged value
// and rewrote the znode at path, and that neither has changed since. It reads a state no older
// than minZxid, and returns tiers.ErrNoNode if either znode is missing.
func WriteAuthorized(
	ctx context.Context, t tiers.Tier, release, path string, minZxid tiers.Zxid,
) (bool, error) {
	read := func(path string) (tiers.Stat, error) {
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, AtLeast: minZxid,
			Prefix: true})
		return v.Stat, err
	}
	staged, err := read(ValuePath(release, path))
	if err != nil {
		return false, err
	}
	current, err := read(path)
	return err == nil && staged.Czxid == current.Mzxid && staged.Mzxid == staged.Czxid, err
}
