package coord

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// The tiers of every member, which a Route can name. Those of Config.Tiers have other names.
const (
	TierStrong   = "strong"
	TierReadonly = "readonly"
	TierEventual = "eventual"
)

// Route gives the paths at and below Prefix to a tier; the longest prefix wins. All members of a
// cluster have the same: see ClusterSettings.
type Route struct {
	Prefix string
	Tier   string // TierStrong, TierReadonly, TierEventual, or a name in Config.Tiers
	// MaxStaleness is the age beyond which a readonly route refuses reads; 0: it never refuses
	// for age. A bound below LeastStaleness is accepted with a warning.
	MaxStaleness time.Duration
	// History is how many former versions a znode keeps: see tiers.Revision. Strong and readonly
	// routes can have one, in clusters above level 0. 0: none; at most MostHistory. In a
	// RouteChange, 0 leaves it as it is, and a negative number ends it: then the versions go.
	History int
	// HistoryAge is for how long after it was replaced a version is kept; 0: for ever.
	HistoryAge time.Duration
}

// MostHistory is the greatest Route.History.
const MostHistory = 10_000

// The history that the default routes of configuration have.
const (
	defaultHistory    = 100
	defaultHistoryAge = 90 * day
	day               = 24 * time.Hour
)

// LeastStaleness is the smallest Route.MaxStaleness that a healthy cluster always meets. Members
// confirm their replicas a few times per second, so a smaller bound can reject reads in between.
const LeastStaleness = 500 * time.Millisecond

// warnSmallStaleness logs each route whose bound is below LeastStaleness.
func warnSmallStaleness(log *slog.Logger, routes []Route) {
	for _, r := range routes {
		if r.MaxStaleness > 0 && r.MaxStaleness < LeastStaleness {
			log.Warn("max-staleness is below the recommended minimum: reads may fail on a "+
				"healthy cluster", "route", r.Prefix, "max_staleness", r.MaxStaleness,
				"recommended", LeastStaleness)
		}
	}
}

// checkBounds validates the limits of newly configured routes.
func checkBounds(routes []Route) error {
	for _, r := range routes {
		if r.History > MostHistory {
			return fmt.Errorf("coord: route %s: a history of %d versions: want at most %d",
				r.Prefix, r.History, MostHistory)
		}
	}
	return nil
}

// DefaultRoutes are those of a Config without any.
func DefaultRoutes() []Route {
	return []Route{
		{Prefix: "/", Tier: TierStrong},
		{Prefix: "/locks", Tier: TierStrong},
		{Prefix: "/services", Tier: TierEventual},
		configRoute("/config"),
		configRoute("/configs"),
	}
}

func configRoute(prefix string) Route {
	return Route{Prefix: prefix, Tier: TierReadonly,
		History: defaultHistory, HistoryAge: defaultHistoryAge}
}

// completeRoutes checks routes, adds those that are missing, and sorts them by prefix.
func completeRoutes(routes []Route) ([]Route, error) {
	if len(routes) == 0 {
		routes = DefaultRoutes()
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
			return nil, fmt.Errorf("coord: route %s is given twice: keep one", r.Prefix)
		}
		if err := checkTierName(r.Tier); err != nil {
			return nil, fmt.Errorf("coord: route %s: %w", r.Prefix, err)
		}
		if r.MaxStaleness < 0 || r.MaxStaleness > 0 && r.Tier != TierReadonly {
			return nil, fmt.Errorf("coord: route %s: MaxStaleness %v: only a %s route has one, "+
				"and it is positive",
				r.Prefix, r.MaxStaleness, TierReadonly)
		}
		if err := r.checkHistory(); err != nil {
			return nil, err
		}
	}
	return routes, nil
}

func byPrefix(a, b Route) int { return strings.Compare(a.Prefix, b.Prefix) }

func (r Route) String() string {
	text := r.Prefix + "=" + r.Tier
	if r.MaxStaleness > 0 {
		text += fmt.Sprintf(",max-staleness=%v", r.MaxStaleness)
	}
	if r.History > 0 {
		text += fmt.Sprintf(",history=%d", r.History)
	}
	switch {
	case r.HistoryAge > 0 && r.HistoryAge%day == 0:
		text += fmt.Sprintf(",history-age=%dd", r.HistoryAge/day)
	case r.HistoryAge > 0:
		text += fmt.Sprintf(",history-age=%v", r.HistoryAge)
	}
	return text
}

// routeOf is the route that decides about a path. Routes are complete.
func routeOf(routes []Route, path string) (best Route) {
	for _, r := range routes {
		if len(r.Prefix) > len(best.Prefix) && isAtOrBelow(path, r.Prefix) {
			best = r
		}
	}
	return best
}

func isAtOrBelow(path, prefix string) bool {
	return prefix == "/" || path == prefix || strings.HasPrefix(path, prefix+"/")
}

// difference is a prefix from which on two sets of routes differ.
type difference struct {
	prefix string
	a, b   Route // that decide about it
}

// differences are the prefixes where routes a and b are not alike, sorted. Each stands for the
// paths at and below it that have no longer prefix in either.
func differences(a, b []Route, alike func(x, y Route) bool) (ds []difference) {
	var prefixes []string
	for _, r := range slices.Concat(a, b) {
		prefixes = append(prefixes, r.Prefix)
	}
	slices.Sort(prefixes)
	for _, p := range slices.Compact(prefixes) {
		if d := (difference{p, routeOf(a, p), routeOf(b, p)}); !alike(d.a, d.b) {
			ds = append(ds, d)
		}
	}
	return ds
}

// tree is the tier that keeps the znodes which the route shows.
func (r Route) tree() string {
	if r.Tier == TierReadonly {
		return TierStrong
	}
	return r.Tier
}

// sameTree tells that two routes show the same znodes: strong and readonly ones do.
func sameTree(a, b Route) bool { return a.tree() == b.tree() }

// SameTrees tells that each path shows the same znodes by either routes, if under other promises.
// Routes are those of Settings.
func SameTrees(a, b []Route) bool { return len(differences(a, b, sameTree)) == 0 }

// sameReads tells that two routes show the same znodes, and as many versions of them, under the
// same promises.
func sameReads(a, b Route) bool {
	b.Prefix = a.Prefix
	return a == b
}

// RoutesError refuses a member whose routes would show other znodes than those of its cluster.
type RoutesError struct {
	// Told are the routes of its Config, Cluster those of the cluster.
	Told, Cluster []Route
	// By is the member that told of the cluster's; empty: this member's own data directory did.
	By string
}

func (e *RoutesError) Error() string {
	var what []string
	for _, d := range differences(e.Told, e.Cluster, sameTree) {
		what = append(what, fmt.Sprintf("%s is %s for this member and %s in its cluster",
			d.prefix, d.a.Tier, d.b.Tier))
	}
	by := "as its data directory says"
	if e.By != "" {
		by = "as member " + e.By + " says"
	}
	return fmt.Sprintf("other routes than the cluster's: %s, %s: clients would find other znodes "+
		"there. Start it with the cluster's "+
		"routes, or with none, and it takes the cluster's; \"strata routes\" shows and changes "+
		"them", strings.Join(what, ", "), by)
}
