package stage

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// CreationsAuthorized reports whether a rollout that creates the znode at path needs no further
// proof of its author's permission. That is so in the replicated tree, which the extended
// operations indicate: it checks the permission when the rollout begins, and derives ACLs.
func CreationsAuthorized(t tiers.Tier, path string) bool { return t.Contract(path).ExtendedOps }

// WriteAuthorized reports whether the new value that a rollout holds for the change c came from a
// client with permission to write its path. For an existing znode, the evidence is that one
// transaction both created the staged value and rewrote the znode, and that neither has changed
// since. For a new one, see [CreationsAuthorized]. It reads a state no older than minZxid, and
// returns tiers.ErrNoNode if the staged value is missing, or the znode that c updates.
func WriteAuthorized(
	ctx context.Context, t tiers.Tier, release string, c Change, minZxid tiers.Zxid,
) (bool, error) {
	read := func(path string) (tiers.Stat, error) {
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, AtLeast: minZxid,
			Prefix: true})
		return v.Stat, err
	}
	// Read the staged value last, so that a concurrent promotion shows as its deletion.
	current, err := read(c.Path)
	creates := c.Created && errors.Is(err, tiers.ErrNoNode)
	if err != nil && !creates {
		return false, err
	}
	staged, err := read(ValuePath(release, c.Path))
	switch {
	case err != nil || staged.Mzxid != staged.Czxid:
		return false, err
	case creates:
		return CreationsAuthorized(t, c.Path), nil
	}
	return staged.Czxid == current.Mzxid, nil
}
