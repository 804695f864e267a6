// Package routing maps path prefixes to tiers, and keeps that mapping and the other cluster-wide
// settings identical on all members.
//
// [Agreement] determines the [Settings] that the local member uses, and applies them to its
// [Table]. On the leader, [Rerouter] writes them to the Raft log and changes the routes.
// The caller owns the goroutines.
//
// Package coord exports the types of a route change and the two error types under aliases.
package routing

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/tiers"
)

// Route assigns a path prefix to a tier.
type Route = clusterconf.Route

// The built-in tiers.
const (
	TierStrong   = clusterconf.TierStrong
	TierReadonly = clusterconf.TierReadonly
	TierEventual = clusterconf.TierEventual
)

const (
	// MinStaleness is the smallest Route.MaxStaleness that a healthy cluster always meets.
	MinStaleness = 500 * time.Millisecond

	maxTierName = 40
)

// ErrNoTier indicates that a route names a tier that the application has not provided.
var ErrNoTier = errors.New("a tier that the cluster's routes require is not configured")

// AddToDefaults returns the routes of a new cluster for which the given ones are configured. They
// override Defaults, or replace them if they include "/".
func AddToDefaults(routes []Route) []Route {
	if slices.ContainsFunc(routes, func(r Route) bool { return r.Prefix == "/" }) {
		return override(nil, routes)
	}
	return override(clusterconf.Defaults(), routes)
}

// override returns base with the given routes added or replaced, in no particular order. As in a
// route change, each of those keeps the options that it does not specify; see keepOptions.
func override(base, routes []Route) []Route {
	all := slices.DeleteFunc(slices.Clone(base), func(b Route) bool {
		return slices.ContainsFunc(routes, func(r Route) bool { return r.Prefix == b.Prefix })
	})
	for _, r := range routes {
		keepOptions(&r, base)
		all = append(all, r)
	}
	return all
}

// keepOptions gives r the history and the change log that its paths have under the previous routes,
// unless it specifies its own.
func keepOptions(r *Route, previous []Route) {
	was := clusterconf.Lookup(previous, r.Prefix)
	keepHistory(r, was)
	keepChangeLog(r, was)
}

// Complete validates routes and returns a sorted copy that has a route for "/". If routes is empty,
// it returns Defaults.
func Complete(routes []Route) ([]Route, error) {
	if len(routes) == 0 {
		routes = clusterconf.Defaults()
	}
	routes = slices.Clone(routes)
	if !slices.ContainsFunc(routes, func(r Route) bool { return r.Prefix == "/" }) {
		routes = append(routes, Route{Prefix: "/", Tier: TierStrong})
	}
	slices.SortFunc(routes, byPrefix)
	for i, r := range routes {
		if err := tiers.CheckPrefix(r.Prefix); err != nil {
			return nil, fmt.Errorf("coord: route %q: %w", r.Prefix, err)
		}
		if i > 0 && routes[i-1].Prefix == r.Prefix {
			return nil, fmt.Errorf("coord: duplicate route %s: specify it only once", r.Prefix)
		}
		if err := CheckTierName(r.Tier); err != nil {
			return nil, fmt.Errorf("coord: route %s: %w", r.Prefix, err)
		}
		if r.MaxStaleness < 0 || r.MaxStaleness > 0 && r.Tier != TierReadonly {
			return nil, fmt.Errorf("coord: route %s: invalid MaxStaleness %v: it applies only to %s routes and must be positive",
				r.Prefix, r.MaxStaleness, TierReadonly)
		}
		if r.AllowLocks && r.Tier != TierEventual {
			return nil, fmt.Errorf("coord: route %s: AllowLocks applies only to %s routes",
				r.Prefix, TierEventual)
		}
		if err := errors.Join(checkHistory(r), checkChangeLog(r)); err != nil {
			return nil, err
		}
	}
	return routes, nil
}

// CheckBounds validates the limits of newly configured routes.
func CheckBounds(routes []Route) error {
	for _, r := range routes {
		if r.History > clusterconf.MaxHistory {
			return fmt.Errorf("coord: route %s: a history of %d versions exceeds the limit of %d",
				r.Prefix, r.History, clusterconf.MaxHistory)
		}
	}
	return nil
}

// warnSmallStaleness logs each route whose MaxStaleness is below MinStaleness.
func warnSmallStaleness(log *slog.Logger, routes []Route) {
	for _, r := range routes {
		if r.MaxStaleness > 0 && r.MaxStaleness < MinStaleness {
			log.Warn("max-staleness is below the recommended minimum: reads may fail on a healthy cluster", "route", r.Prefix, "max_staleness", r.MaxStaleness,
				"recommended", MinStaleness)
		}
	}
}

// CheckTierName returns an error if name is not a valid tier name.
func CheckTierName(name string) error {
	other := func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') &&
			!strings.ContainsRune("-_.", r)
	}
	if name == "" || len(name) > maxTierName || strings.ContainsFunc(name, other) {
		return fmt.Errorf("invalid tier name %q: want up to %d letters, digits, dashes, dots and underscores", name, maxTierName)
	}
	return nil
}

// IsBuiltIn reports whether the named tier is strong, readonly or eventual, as opposed to one that
// the application provides.
func IsBuiltIn(tier string) bool {
	return tier == TierStrong || tier == TierReadonly || tier == TierEventual
}

// noTier returns ErrNoTier for r, with the remedy.
func noTier(r Route) error {
	return fmt.Errorf("%w: %s is routed to the tier %q: if that is a custom tier, add it to Config.Tiers; otherwise route the prefix to strong, readonly or eventual with \"strata routes\"",
		ErrNoTier, r.Prefix, r.Tier)
}

// byPrefix orders routes by prefix.
func byPrefix(a, b Route) int { return strings.Compare(a.Prefix, b.Prefix) }

// difference is a prefix that two route sets treat differently.
type difference struct {
	prefix string
	a, b   Route // the route that covers prefix in each set
}

// differences compares two sets of routes with the given function, and returns the prefixes at
// which they differ, in order. Each result applies to the paths for which it is the longest
// matching prefix in either set.
func differences(a, b []Route, alike func(x, y Route) bool) (ds []difference) {
	var prefixes []string
	for _, r := range slices.Concat(a, b) {
		prefixes = append(prefixes, r.Prefix)
	}
	slices.Sort(prefixes)
	for _, p := range slices.Compact(prefixes) {
		if d := (difference{p, clusterconf.Lookup(a, p), clusterconf.Lookup(b, p)}); !alike(d.a, d.b) {
			ds = append(ds, d)
		}
	}
	return ds
}

// treeName returns the name of the tier that stores a route's znodes.
func treeName(r Route) string {
	if r.Tier == TierReadonly {
		return TierStrong
	}
	return r.Tier
}

// treeAt returns the name of the tier that stores the znode at path.
func treeAt(routes []Route, path string) string { return treeName(clusterconf.Lookup(routes, path)) }

// sameTree reports whether two routes store their znodes in the same place, as strong and readonly
// routes do.
func sameTree(a, b Route) bool { return treeName(a) == treeName(b) }

// SameTrees reports whether two sets of routes store every path in the same place, so that clients
// see the same znodes under both. Each set must include a route for "/".
func SameTrees(a, b []Route) bool { return len(differences(a, b, sameTree)) == 0 }

// sameReads reports whether two routes differ at most in their prefix.
func sameReads(a, b Route) bool {
	b.Prefix = a.Prefix
	return a == b
}

// EventualMounts returns the prefixes that are routed to the eventual tier.
func EventualMounts(routes []Route) (mounts []string) {
	for _, r := range routes {
		if r.Tier == TierEventual {
			mounts = append(mounts, r.Prefix)
		}
	}
	return mounts
}

// MountParents returns the paths that have a child in another tree under the current routes.
func (a *Agreement) MountParents() (parents []string) {
	routes := a.Current().Routes
	for _, r := range routes {
		if r.Prefix == "/" {
			continue
		}
		if parent := tiers.ParentPath(r.Prefix); !sameTree(r, clusterconf.Lookup(routes, parent)) {
			parents = append(parents, parent)
		}
	}
	return parents
}
