package servicedir

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// nestedTimeout limits the search for nested services, which an agent cannot serve from its cache.
const nestedTimeout = 2 * time.Second

// List returns the sorted names of the children of root, and of the nested services that have
// children. Nested services that cannot be read are omitted.
func List(ctx context.Context, t tiers.Tier, root string) ([]string, error) {
	v, err := t.Read(ctx, tiers.Query{Path: root, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, nestedTimeout)
	defer cancel()
	all := slices.Clone(v.Children)
	for level := v.Children; len(level) > 0; all = append(all, level...) {
		nested := make([][]string, len(level))
		_ = steps.Each(len(level), func(i int) error {
			nested[i] = nestedServices(ctx, t, root, level[i])
			return nil
		})
		level = slices.Concat(nested...)
	}
	slices.Sort(all)
	return all, nil
}

// nestedServices returns the names of the non-empty services directly below a service.
func nestedServices(ctx context.Context, t tiers.Tier, root, service string) (names []string) {
	read := func(name string, want tiers.Want) tiers.View {
		v, _ := t.Read(ctx, tiers.Query{Path: root + "/" + name, Want: want, Prefix: true})
		return v
	}
	if v := read(service, tiers.WantDescendants); v.Count <= v.Stat.NumChildren {
		return nil
	}
	for _, child := range read(service, tiers.WantChildren).Children {
		name := service + "/" + child
		if MayBeNested(child) && read(name, tiers.WantStat).Stat.NumChildren > 0 {
			names = append(names, name)
		}
	}
	return names
}

// maxListingAge is the staleness from which a listing does not show that an instance is absent.
const maxListingAge = 30 * time.Second

// ListInstances returns the IDs of the registered instances of the service at dir, and how stale
// they may be. The znode of a service without instances may have been deleted.
func ListInstances(ctx context.Context, t tiers.Tier, dir string) ([]string, time.Duration, error) {
	// Eventual routes ignore Fresh, and report their staleness instead.
	v, err := t.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantChildren, Fresh: true})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, 0, err
	}
	if v.Staleness >= maxListingAge {
		return nil, 0, fmt.Errorf("%w: the member last synchronized %v ago", tiers.ErrStale,
			v.Staleness.Round(time.Second))
	}
	return v.Children, v.Staleness, nil
}
