package steps

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// AncestorACL returns the ACL of the nearest existing ancestor of path.
func AncestorACL(ctx context.Context, t tiers.Tier, path string) ([]tiers.ACL, error) {
	for {
		path = Parent(path)
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL})
		if !errors.Is(err, tiers.ErrNoNode) || path == "/" {
			return v.ACL, err
		}
	}
}
