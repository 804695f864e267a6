package coord

import (
	"errors"
	"time"

	"github.com/strata-coord/strata/coord/internal/routing"
)

// The built-in tiers, which a Route can name. The tiers in Config.Tiers have other names.
const (
	TierStrong   = routing.TierStrong   // "strong"
	TierReadonly = routing.TierReadonly // "readonly"
	TierEventual = routing.TierEventual // "eventual"
)

// MostHistory is the greatest Route.History: 10,000.
const MostHistory = routing.MaxHistory

// LeastStaleness, 500 ms, is the smallest Route.MaxStaleness that a healthy cluster always meets.
// Members confirm their replicas a few times per second, so a smaller bound can reject reads in
// between.
const LeastStaleness = routing.MinStaleness

// ErrNoTier indicates that a route of the cluster names a tier that is missing from Config.Tiers.
var ErrNoTier = routing.ErrNoTier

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

// String formats the route in the syntax of the --route flag.
func (r Route) String() string { return routing.Route(r).String() }

// DefaultRoutes returns the routes of a cluster for which none are configured.
func DefaultRoutes() []Route { return publicRoutes(routing.Defaults()) }

// SameTrees reports whether every path exposes the same znodes under both sets of routes, possibly
// with different guarantees. The routes must be complete, like those of [Node.Settings].
func SameTrees(a, b []Route) bool { return routing.SameTrees(internalRoutes(a), internalRoutes(b)) }

// RoutesError refuses a member whose routes would show other znodes than those of its cluster.
type RoutesError struct {
	// Told are the routes of its Config, Cluster those of the cluster.
	Told, Cluster []Route
	// By is the member that told of the cluster's; empty: this member's own data directory did.
	By string
}

func (e *RoutesError) Error() string {
	mismatch := routing.MismatchError{
		Told: internalRoutes(e.Told), Cluster: internalRoutes(e.Cluster), By: e.By,
	}
	return mismatch.Error()
}

// ConflictError prevents members from forming a cluster: their configured routes expose different
// znodes.
type DisputeError struct {
	Members [2]string
	Routes  [2][]Route // configured on each of the Members
}

func (e *DisputeError) Error() string {
	conflict := routing.ConflictError{
		Members: e.Members,
		Routes:  [2][]routing.Route{internalRoutes(e.Routes[0]), internalRoutes(e.Routes[1])},
	}
	return conflict.Error()
}

// publicRoutingError converts the error types of package routing to those that coord documents.
func publicRoutingError(err error) error {
	var mismatch *routing.MismatchError
	var conflict *routing.ConflictError
	switch {
	case errors.As(err, &mismatch):
		return &RoutesError{
			Told: publicRoutes(mismatch.Told), Cluster: publicRoutes(mismatch.Cluster),
			By: mismatch.By,
		}
	case errors.As(err, &conflict):
		return &DisputeError{
			Members: conflict.Members,
			Routes:  [2][]Route{publicRoutes(conflict.Routes[0]), publicRoutes(conflict.Routes[1])},
		}
	}
	return err
}

func internalRoutes(routes []Route) []routing.Route {
	return convertAll(routes, func(r Route) routing.Route { return routing.Route(r) })
}

func publicRoutes(routes []routing.Route) []Route {
	return convertAll(routes, func(r routing.Route) Route { return Route(r) })
}

// convertAll applies convert to each element. It returns nil for a nil slice.
func convertAll[From, To any](in []From, convert func(From) To) []To {
	if in == nil {
		return nil
	}
	out := make([]To, len(in))
	for i, x := range in {
		out[i] = convert(x)
	}
	return out
}

// Rerouted is closed the next time that the routes of this member change. Listeners that serve
// clients over connections, and find no SameTrees, let them connect again, so that they read anew,
// and arm their watches there.
func (n *Node) Rerouted() <-chan struct{} { return of(n, (*member).rerouted) }

func (m *member) rerouted() <-chan struct{} { return m.table.Changed() }
