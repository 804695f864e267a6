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

// MostHistory, 10,000, is the maximum number of previous versions that a route can keep per znode;
// see Route.History.
const MostHistory = routing.MaxHistory

// LeastStaleness, 500 ms, is the smallest Route.MaxStaleness that a healthy cluster always meets.
// Members confirm that their replicas are current a few times per second, so a smaller bound can
// reject reads in between.
const LeastStaleness = routing.MinStaleness

// ErrNoTier indicates that a route of the cluster names a tier that is missing from Config.Tiers.
var ErrNoTier = routing.ErrNoTier

// Route assigns the paths at and below Prefix to a tier. If several routes match a path, the
// longest prefix wins. All members of a cluster use the same routes; see [ClusterSettings].
type Route struct {
	Prefix string
	Tier   string // TierStrong, TierReadonly, TierEventual, or a name in Config.Tiers
	// MaxStaleness makes a readonly route reject reads when the local replica may be older than
	// this. If it is 0, staleness is unlimited. A value below LeastStaleness is accepted with a
	// warning.
	MaxStaleness time.Duration
	// History is the number of previous versions to keep for each znode, up to MostHistory; see
	// tiers.Revision. It applies to strong and readonly routes. If it is 0, no versions are kept.
	// In a RouteChange, 0 keeps the current setting, and a negative value disables the history and
	// deletes the stored versions. Config.InitialRoutes use these values in the same way.
	History int
	// HistoryAge is how long a version is kept after it was replaced. If it is 0, there is no age
	// limit.
	HistoryAge time.Duration
	// AllowLocks makes an eventual route accept the znodes of well-known lock, election, semaphore
	// and queue recipes, although such a lock can have several holders, and such a queue can deliver
	// an item twice.
	AllowLocks bool `json:",omitempty"`
}

// String formats the route in the syntax of the --route flag.
func (r Route) String() string { return routing.Route(r).String() }

// DefaultRoutes returns the routes of a cluster for which none are configured.
func DefaultRoutes() []Route { return publicRoutes(routing.Defaults()) }

// SameTrees reports whether two sets of routes store every path in the same place, so that clients
// see the same znodes under both. The strong and readonly tiers share their storage; every other
// tier has its own. Each set must include a route for "/", as the routes of [Node.Settings] do.
func SameTrees(a, b []Route) bool { return routing.SameTrees(internalRoutes(a), internalRoutes(b)) }

// RoutesError indicates that a member cannot start because its configured routes would store some
// path in a different place than the cluster's routes, so that its clients would see different
// znodes. See [SameTrees].
type RoutesError struct {
	// Told holds the routes that the member's Config requires, and Cluster holds the cluster's.
	Told, Cluster []Route
	// By names the member that reported the cluster's routes. It is empty if they were read from
	// this member's data directory.
	By string
}

func (e *RoutesError) Error() string {
	mismatch := routing.MismatchError{
		Told: internalRoutes(e.Told), Cluster: internalRoutes(e.Cluster), By: e.By,
	}
	return mismatch.Error()
}

// DisputeError indicates that two members cannot bootstrap a cluster because their configured
// routes disagree about which tier stores some path.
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

// Rerouted returns a channel that is closed the next time that this member's routes change.
func (n *Node) Rerouted() <-chan struct{} { return fromMember(n, (*member).rerouted) }

func (m *member) rerouted() <-chan struct{} { return m.table.Changed() }

// ZnodesHidden returns a channel that is closed the next time that this member switches a prefix to
// a tier with separate storage (see [SameTrees]) without [RouteChange.Move]. A server should then
// disconnect its clients, so that they reread their data and set their watches again.
func (n *Node) ZnodesHidden() <-chan struct{} {
	return fromMember(n, func(m *member) <-chan struct{} { return m.table.Hidden() })
}
