package configcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/auth/aclcheck"
	"github.com/strata-coord/strata/tiers"
)

// findProtected returns the set of the paths that are not world-readable. A missing znode counts as
// its nearest existing ancestor, from which it would derive its ACL.
func findProtected(ctx context.Context, t tiers.Tier, paths []string) (map[string]bool, error) {
	if len(paths) == 0 {
		return nil, nil
	}
	reads := make([]*tiers.Pending, len(paths))
	for i, path := range paths {
		fresh := t.Contract(path).ReplicatedZxids // an ancestor may be on an eventual route
		reads[i] = t.Follow(ctx, tiers.Query{Path: path, Want: tiers.WantACL, Fresh: fresh}, nil)
	}

	protected := make(map[string]bool)
	var missing, parents []string
	for i, path := range paths {
		switch result, err := reads[i].Wait(ctx); {
		case errors.Is(err, tiers.ErrNoNode) && path != "/":
			missing = append(missing, path)
			parents = append(parents, tiers.ParentPath(path))
		case err == nil, errors.Is(err, tiers.ErrNoAuth):
			protected[path] = err != nil || !aclcheck.IsWorldReadable(result.View.ACL)
		default:
			return nil, fmt.Errorf("read the ACL of %s: %w", cli.Quote(path), err)
		}
	}

	slices.Sort(parents)
	above, err := findProtected(ctx, t, slices.Compact(parents))
	for _, path := range missing {
		protected[path] = above[tiers.ParentPath(path)]
	}
	return protected, err
}
