package coord

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/tiers"
)

// RouteChange is what shall become of the cluster's routes.
type RouteChange struct {
	// added, or in the place of those with the same prefix
	Set    []Route  `json:"set,omitempty"`
	Remove []string `json:"remove,omitempty"` // prefixes
	// Hide lets paths go to another tree although there are znodes that stay behind, out of sight.
	Hide bool `json:"hide,omitempty"`
	// Dry changes nothing, and tells what would be done.
	Dry bool `json:"dry,omitempty"`
}

// RoutePlan is what a change of routes does.
type RoutePlan struct {
	Routes []Route `json:"-"` // afterwards
	// Effects are those on paths that go to another tree; none: all paths show the znodes that
	// they did.
	Effects []RouteEffect `json:"effects"`
}

// apply makes the new routes.
func (c *RouteChange) apply(old []Route) ([]Route, error) {
	routes := slices.Clone(old)
	for _, p := range c.Remove {
		i := slices.IndexFunc(routes, func(r Route) bool { return r.Prefix == p })
		switch {
		case p == "/":
			return nil, fmt.Errorf("%w: / always has a route: give it another tier",
				tiers.ErrBadArguments)
		case i < 0:
			return nil, fmt.Errorf("%w: %s has no route of its own", tiers.ErrBadArguments, p)
		}
		routes = slices.Delete(routes, i, i+1)
	}
	for _, r := range c.Set {
		if isAtOrBelow(r.Prefix, "/zookeeper") {
			return nil, fmt.Errorf("%w: %s is the server's own", tiers.ErrBadArguments, r.Prefix)
		}
		r.keepHistory(routeOf(old, r.Prefix))
		routes = append(slices.DeleteFunc(routes,
			func(o Route) bool { return o.Prefix == r.Prefix }), r)
	}
	routes, err := completeRoutes(routes)
	if err == nil {
		err = checkBounds(c.Set)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	return routes, nil
}

// refusal tells why a plan is not carried out.
func (r *routing) refusal(p *RoutePlan, hide bool) error {
	for _, e := range p.Effects {
		// Where all see the same, an ephemeral may keep others out.
		exclusive := r.tree(Route{Tier: e.From}).tier.Contract(e.Prefix).Linearizable
		switch {
		case e.Ephemerals > 0 && exclusive:
			var ids []string
			for _, id := range e.Sessions {
				ids = append(ids, id.String())
			}
			return fmt.Errorf("%w: %s has %d ephemerals of the sessions %s, which may be locks: "+
				"stop their clients first, as others could get the same locks in the other tree",
				tiers.ErrBadArguments, e.Prefix, e.Ephemerals, strings.Join(ids, ", "))
		case e.Hidden > 0 && !hide:
			return fmt.Errorf("%w: %s has %d znodes, %d of them ephemeral, that stay in the %s "+
				"tier and would be out of sight: copy what is needed and delete them, or have "+
				"them hidden",
				tiers.ErrBadArguments, e.Prefix, e.Hidden, e.Ephemerals, e.From)
		}
	}
	return nil
}

// ChangeRoutes changes the routes of the cluster; any member may be asked. All members change at
// one place of the commit order.
//
// Where only the way of reading changes, between strong and readonly, nothing else happens. Paths
// that go to another tree are closed first: until every member has confirmed that it shows them
// to nobody, also after a restart, the other tree is not opened, so nobody ever sees two.
// Requests there are refused with tiers.ErrUnavailable meanwhile, for some tens of milliseconds.
// Znodes are not moved. Watchers there hear that the znodes are deleted, and clients connect again.
//
// Errors, with nothing changed: tiers.ErrBadArguments: a route that can't be; the cluster is at
// level 0; there are ephemerals in the replicated tree, or, without Hide, other znodes that would
// go out of sight; tiers.ErrUnavailable: a member or the leader does not answer;
// tiers.ErrReconfigInProgress. tiers.ErrUnknownOutcome: the leader was lost meanwhile: look, and
// ask again.
func (n *Node) ChangeRoutes(ctx context.Context, c RouteChange) (RoutePlan, error) {
	fail := func(err error) (RoutePlan, error) {
		return RoutePlan{}, fmt.Errorf("coord: change the routes: %w", err)
	}
	b, err := json.Marshal(c)
	if err != nil {
		return fail(err)
	}
	m, err := n.asMember("change the routes")
	if err != nil {
		return RoutePlan{}, err
	}
	call := &routesCall{Change: b}
	a, err := m.leader.Do(ctx, &peerrpc.LeaderCall{
		Method: peerrpc.MethodRoutes, Request: call,
		Local: func(ctx context.Context) *peerrpc.Reply { return m.rerouter.change(ctx, call) },
	})
	if err != nil {
		return fail(err)
	}
	var t planText
	if err := json.Unmarshal(a.Data, &t); err != nil {
		return fail(fmt.Errorf("the leader's answer is not understood: %w", err))
	}
	m.catchUp(ctx)
	return RoutePlan{Routes: t.Settings.Routes, Effects: t.Effects}, nil
}

// catchUp waits until this member has applied what the leader has just done, unless that takes
// long.
func (m *member) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, peerrpc.NoLeaderTimeout)
	defer cancel()
	if err := tiers.Sync(ctx, m.strong, "/"); err != nil {
		m.log.Debug("this member does not show yet what the leader has done", "err", err)
	}
}
