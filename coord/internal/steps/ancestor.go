package steps

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// AncestorACL returns the path and the ACL of the nearest existing ancestor of path. For fresh, see
// tiers.Query.Fresh.
func AncestorACL(
	ctx context.Context, t tiers.Tier, path string, fresh bool,
) (string, []tiers.ACL, error) {
	for {
		path = Parent(path)
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL, Fresh: fresh})
		if !errors.Is(err, tiers.ErrNoNode) || path == "/" {
			return path, v.ACL, err
		}
	}
}
