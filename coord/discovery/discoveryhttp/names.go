package discoveryhttp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// names returns the sorted names of the services at or below a path, which may be relative to the
// Handler's directory. It reads nothing above that path, which the caller's ACLs may deny.
func (h *Handler) names(ctx context.Context, below string) ([]string, error) {
	root := below
	if !strings.HasPrefix(below, "/") {
		root = h.dir + "/" + below
	}
	root = strings.TrimSuffix(root, "/")
	if root == h.dir {
		names, err := h.directory.Names(ctx)
		if errors.Is(err, tiers.ErrNoAuth) {
			err = fmt.Errorf("%w: pass your own prefix as below=PATH", err)
		}
		return names, err
	}
	prefix, inside := strings.CutPrefix(root, h.dir+"/")
	if !inside || !tiers.ValidPath(root) || len(prefix) > maxName {
		return nil, httpjson.BadRequest("below=%.300q: want a path like %s/team, of which at most %d bytes follow %s/",
			below, h.dir, maxName, h.dir)
	}

	// The children of a prefix can be nested services, or instances of the prefix itself.
	children, err := servicedir.List(ctx, h.node.Tier(), root)
	if err != nil {
		return nil, fmt.Errorf("list the services: %w", err)
	}
	names := make([]string, len(children))
	err = steps.Each(len(children), func(i int) error {
		path := root + "/" + children[i]
		v, err := h.node.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
		switch {
		case errors.Is(err, tiers.ErrNoNode):
		case errors.Is(err, tiers.ErrNoAuth),
			err == nil && servicedir.IsNested(children[i], v.Data, &v.Stat):
			names[i] = prefix + "/" + children[i]
		case err != nil:
			return fmt.Errorf("list the services: %w", err)
		default:
			names[i] = prefix
		}
		return nil
	})
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	slices.Sort(names)
	return slices.Compact(names), err
}
