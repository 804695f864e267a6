package agentclient

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// route is a path prefix and the contract that applies below it.
type route struct {
	prefix   string
	contract tiers.Contract
}

// unknownContract stands in for the guarantees of every path until a member has reported the
// cluster's routes.
var unknownContract = tiers.Contract{Tier: "remote"}

// sortRoutes sorts routes with the longest prefix first, so that the first match is the most
// specific.
func sortRoutes(paths []route) *[]route {
	slices.SortFunc(paths, func(a, b route) int {
		return cmp.Or(len(b.prefix)-len(a.prefix), strings.Compare(a.prefix, b.prefix))
	})
	return &paths
}

// decodeRoutes returns the sorted routes that a member or relay has sent.
func decodeRoutes(told []protocol.Contract) []route {
	paths := make([]route, len(told))
	for i := range told {
		paths[i] = route{told[i].Prefix, told[i].Decode()}
	}
	return *sortRoutes(paths)
}

// contractAt returns the guarantees of the route that serves the given path. The routes must be
// sorted by sortRoutes.
func contractAt(paths []route, at string) tiers.Contract {
	for i := range paths {
		if tiers.AtOrBelow(at, paths[i].prefix) {
			return paths[i].contract
		}
	}
	return tiers.Contract{}
}

// sameTree reports whether two contracts describe the same store of znodes.
func sameTree(a, b tiers.Contract) bool {
	return a.ReplicatedZxids == b.ReplicatedZxids && (a.ReplicatedZxids || a.Tier == b.Tier)
}

// routeChange is a pair of sorted route sets.
type routeChange struct{ from, to []route }

// switches reports whether the change puts path in another tree.
func (x routeChange) switches(path string) bool {
	return !sameTree(contractAt(x.from, path), contractAt(x.to, path))
}

// switchesSubtree reports whether the change puts path or any path below it in another tree.
func (x routeChange) switchesSubtree(path string) bool {
	below := func(r route) bool { return tiers.AtOrBelow(r.prefix, path) && x.switches(r.prefix) }
	return x.switches(path) || slices.ContainsFunc(x.from, below) || slices.ContainsFunc(x.to, below)
}

// replicates reports whether the change puts any path in the replicated tree.
func (x routeChange) replicates() bool {
	return slices.ContainsFunc(slices.Concat(x.from, x.to), func(r route) bool {
		return x.switches(r.prefix) && contractAt(x.to, r.prefix).ReplicatedZxids
	})
}

// sameTrees reports whether two sets of routes store every path in the same tree.
func sameTrees(a, b []route) bool { return !routeChange{a, b}.switchesSubtree("/") }

// routeTable holds the cluster's routes, which give the consistency guarantees of each path.
type routeTable struct {
	paths atomic.Pointer[[]route] // longest prefix first; never nil

	mu      sync.Mutex
	changed chan struct{} // closed when known routes change; guarded by mu
}

// init sets the consistency guarantees, by path prefix, to assume until a member reports the
// cluster's routes.
func (r *routeTable) init(assumed map[string]tiers.Contract) {
	paths := []route{{prefix: "/", contract: unknownContract}}
	if len(assumed) > 0 {
		paths = paths[:0]
	}
	for prefix, contract := range assumed {
		paths = append(paths, route{prefix, contract})
	}
	r.paths.Store(sortRoutes(paths))
	r.changed = make(chan struct{})
}

// known returns the routes, or nil if none are known.
func (r *routeTable) known() []route {
	if all := *r.paths.Load(); len(all) > 0 && all[0].contract != unknownContract {
		return all
	}
	return nil
}

// replace installs a new set of routes. Calls must not overlap.
func (r *routeTable) replace(paths []route) {
	old := r.known()
	r.paths.Store(&paths)
	if len(old) == 0 || slices.Equal(old, paths) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.changed)
	r.changed = make(chan struct{})
}

// decodeRouteUpdate returns the sorted routes of a protocol.KindRoutes frame.
func decodeRouteUpdate(body []byte) ([]route, error) {
	var all []protocol.Contract
	if err := wire.Unmarshal(body, &all); err != nil {
		return nil, err
	}
	return decodeRoutes(all), nil
}

// reroute applies a route update from the member. It keeps the connection, because a failover
// would cost every SessionWatcher its persistent watches. The member has already transferred the
// watches of the paths that switch trees, so only these steps remain:
//
//   - Sessions may now own ephemeral znodes in the replicated tree, and need leases.
//   - The feeds of those paths still stream the previous tree, and must be opened again.
//   - Persistent watches on those paths may have missed changes.
func (c *Client) reroute(body []byte) error {
	paths, err := decodeRouteUpdate(body)
	if err != nil {
		return err
	}
	change := routeChange{*c.routes.paths.Load(), paths}
	if change.replicates() {
		c.sessions.claimAll()
	}
	c.routes.replace(paths)
	c.liveFeeds.reroute(change)
	c.inbox.put(func() { c.watches.reroute(change) })
	return nil
}

// Prefixes returns the route prefixes, longest first, or nil if they are not known yet.
func (c *Client) Prefixes() (all []string) {
	for _, p := range c.routes.known() {
		all = append(all, p.prefix)
	}
	return all
}

// Rerouted returns a channel that is closed when the cluster's routes or their consistency
// guarantees next change.
func (c *Client) Rerouted() <-chan struct{} {
	c.routes.mu.Lock()
	defer c.routes.mu.Unlock()
	return c.routes.changed
}
