package coord

import (
	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/clusterconf"
)

// The built-in tiers, which a Route can name. The tiers in Config.Tiers have other names.
const (
	TierStrong   = routing.TierStrong   // "strong"
	TierReadonly = routing.TierReadonly // "readonly"
	TierEventual = routing.TierEventual // "eventual"
)

// MostHistory, 10,000, is the maximum number of previous versions that a route can keep per znode;
// see Route.History.
const MostHistory = clusterconf.MaxHistory

// LeastStaleness, 500 ms, is the smallest Route.MaxStaleness that a healthy cluster always meets.
// Members confirm that their replicas are current a few times per second, so a smaller bound can
// reject reads in between.
const LeastStaleness = routing.MinStaleness

// ErrNoTier indicates that a route of the cluster names a tier that is missing from Config.Tiers.
var ErrNoTier = routing.ErrNoTier

// Route assigns the paths at and below a prefix to a tier. If several routes match a path, the
// longest prefix wins. All members of a cluster use the same routes; see [ClusterSettings]. Its
// String method formats it in the syntax of the --route flag. Its fields are:
//
//   - Prefix string is the path at which the route begins.
//   - Tier string is [TierStrong], [TierReadonly], [TierEventual], or a name in Config.Tiers.
//   - MaxStaleness time.Duration makes a readonly route reject reads when the local replica may be
//     older than this. If it is 0, staleness is unlimited. A value below [LeastStaleness] is
//     accepted with a warning.
//   - History int is the number of previous versions to keep for each znode, up to [MostHistory];
//     see tiers.Revision. It applies to strong and readonly routes. If it is 0, no versions are
//     kept. In a [RouteChange], 0 keeps the current setting, and a negative value disables the
//     history and deletes the stored versions. Config.InitialRoutes use these values likewise.
//   - HistoryAge time.Duration is how long a version is kept after it was replaced. If it is 0,
//     there is no age limit.
//   - AllowLocks bool makes an eventual route accept the znodes of well-known lock, election,
//     semaphore and queue recipes, although such a lock can have several holders, and such a queue
//     can deliver an item twice.
//   - Changes int64 is the size in bytes of the route's change log, from 1 KiB to 16 GiB; see
//     data.Changes. It applies to strong and readonly routes, from feature level 9. All logs
//     together get at most an eighth of the memory budget. If it is 0, the route has no log. In a
//     [RouteChange], 0 keeps the route's log, and a negative value deletes it.
type Route = clusterconf.Route

// DefaultRoutes returns the routes of a cluster for which none are configured.
func DefaultRoutes() []Route { return clusterconf.Defaults() }

// SameTrees reports whether two sets of routes store every path in the same place, so that clients
// see the same znodes under both. The strong and readonly tiers share their storage; every other
// tier has its own. Each set must include a route for "/", as the routes of [Node.Settings] do.
func SameTrees(a, b []Route) bool { return routing.SameTrees(a, b) }

// RoutesError indicates that a member cannot start because its configured routes would store some
// path in a different place than the cluster's routes, so that its clients would see different
// znodes. See [SameTrees]. Errors have the pointer type. Its fields are:
//
//   - Told, Cluster []Route hold the routes that the member's Config requires, and the cluster's.
//   - By string names the member that reported the cluster's routes. It is empty if they were read
//     from this member's data directory.
type RoutesError = routing.RoutesError

// DisputeError indicates that two members cannot bootstrap a cluster because their configured
// routes disagree about which tier stores some path. Errors have the pointer type. Its fields are:
//
//   - Members [2]string names the members.
//   - Routes [2][]Route holds the routes that are configured on each of them.
type DisputeError = routing.DisputeError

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
// a tier with separate storage (see [SameTrees]) without RouteChange.Move. A server should then
// disconnect its clients, so that they reread their data and set their watches again.
func (n *Node) ZnodesHidden() <-chan struct{} {
	return fromMember(n, func(m *member) <-chan struct{} { return m.table.Hidden() })
}
