package routing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/tiers"
)

// Change is a requested change of routes. Its alias coord.RouteChange documents the fields.
type Change struct {
	Set           []Route  `json:"set,omitempty"`
	Remove        []string `json:"remove,omitempty"`
	Hide          bool     `json:"hide,omitempty"`
	Move          bool     `json:"move,omitempty"`
	DiscardHidden bool     `json:"discard_hidden,omitempty"`
	Dry           bool     `json:"dry,omitempty"`
}

// Command is the operation that a ChangeRequest carries to the leader.
type Command struct {
	Change
	// Finalize requests the finalization of a migration from ZooKeeper instead of a route change.
	Finalize bool `json:"finalize,omitempty"`
}

// Effect describes how a route change affects the znodes at one prefix. Its alias
// coord.RouteEffect documents the fields. Members exchange it as JSON.
type Effect struct {
	Prefix     string            `json:"prefix"`
	From       string            `json:"from"`
	To         string            `json:"to"`
	Hidden     int               `json:"hidden"`
	Ephemerals int               `json:"ephemerals"`
	Sessions   []tiers.SessionID `json:"sessions,omitempty"`
	Appear     int               `json:"appear"`
}

// ChangeRequest is the request of peerrpc.MethodRoutes.
type ChangeRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Change   []byte   // a Command in JSON
}

// ChangeResult is the JSON payload of the reply to a ChangeRequest.
type ChangeResult struct {
	Settings Settings  `json:"settings"`
	Effects  []Effect  `json:"effects"`
	Move     *MovePlan `json:"move,omitempty"`
}

// apply returns the routes that result from the change, or tiers.ErrBadArguments.
func (c *Change) apply(old []Route) ([]Route, error) {
	routes := slices.Clone(old)
	for _, p := range c.Remove {
		i := slices.IndexFunc(routes, func(r Route) bool { return r.Prefix == p })
		switch {
		case p == "/":
			return nil, fmt.Errorf("%w: the route for / cannot be removed: assign it another tier instead",
				tiers.ErrBadArguments)
		case i < 0:
			return nil, fmt.Errorf("%w: there is no route with the prefix %s",
				tiers.ErrBadArguments, p)
		}
		routes = slices.Delete(routes, i, i+1)
	}
	for _, r := range c.Set {
		if tiers.AtOrBelow(r.Prefix, "/zookeeper") {
			return nil, fmt.Errorf("%w: %s is reserved for the server",
				tiers.ErrBadArguments, r.Prefix)
		}
		keepOptions(&r, old)
		routes = append(slices.DeleteFunc(routes,
			func(o Route) bool { return o.Prefix == r.Prefix }), r)
	}
	routes, err := Complete(routes)
	if err == nil {
		err = CheckBounds(c.Set)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	return routes, nil
}

// checkEffects returns tiers.ErrBadArguments if a route change would make ephemeral znodes that may
// be locks inaccessible. Unless the caller allows hiding znodes, it does so for all other znodes
// too.
func (r *Table) checkEffects(effects []Effect, hide bool) error {
	for _, e := range effects {
		// A route change must never make ephemeral znodes of a linearizable tier inaccessible. They
		// may be locks, which other clients could then acquire again in the new tier.
		exclusive := r.treeOf(Route{Tier: e.From}).Tier.Contract(e.Prefix).Linearizable
		orMove := ""
		if clusterconf.IsReplicated(e.From) && e.To == TierEventual {
			orMove = "; to keep znodes that are not locks, request a move (--move)"
		} else if e.From == TierEventual && IsBuiltIn(e.To) {
			orMove = "; to keep them, request a move (--move)"
		}
		switch {
		case e.Ephemerals > 0 && exclusive:
			var ids []string
			for _, id := range e.Sessions {
				ids = append(ids, id.String())
			}
			return fmt.Errorf("%w: %s has %d ephemeral znodes, owned by sessions %s, which may be locks: stop those clients first, or other clients could acquire the same locks in the new tier%s",
				tiers.ErrBadArguments, e.Prefix, e.Ephemerals, strings.Join(ids, ", "), orMove)
		case e.Hidden > 0 && !hide:
			return fmt.Errorf("%w: %s has %d znodes (%d ephemeral) that would stay in the %s tier and become inaccessible: copy and delete them first, or allow the change to hide them%s",
				tiers.ErrBadArguments, e.Prefix, e.Hidden, e.Ephemerals, e.From, orMove)
		}
	}
	return nil
}
