package server

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/routespec"
)

// changeRoutes implements POST /v1/routes.
func (v *memberBackend) changeRoutes(
	ctx context.Context, c admin.RouteChange,
) (a admin.RoutesAnswer, err error) {
	node, err := v.opened()
	if err != nil {
		return a, err
	}
	change := coord.RouteChange{Remove: c.Remove, Hide: c.Hide, Move: c.Move, Dry: c.Dry}
	for _, spec := range c.Set {
		r, err := routespec.Parse(spec)
		if err != nil {
			return a, fmt.Errorf("%q: %w", spec, err)
		}
		change.Set = append(change.Set, r.ToCoord())
	}
	plan, err := node.ChangeRoutes(ctx, change)
	if err != nil {
		return a, err
	}
	a.Routes = routespec.ToAdmin(plan.Routes)
	if !c.Dry {
		since := node.Settings().Since
		a.Since = &since
	}
	for _, e := range plan.Effects {
		x := admin.RouteEffect{Prefix: e.Prefix, From: e.From, To: e.To, Hidden: e.Hidden,
			Ephemerals: e.Ephemerals, Appear: e.Appear, Sessions: []string{}}
		for _, id := range e.Sessions {
			x.Sessions = append(x.Sessions, id.String())
		}
		a.Effects = append(a.Effects, x)
	}
	if m := plan.Move; m != nil {
		a.Move = &admin.MovePlan{
			Znodes: m.Znodes, Ephemerals: m.Ephemerals, Sessions: m.Sessions, Bytes: m.Bytes,
			Discarded: m.Discarded, Obstacles: append([]string{}, m.Obstacles...),
			Clients: []admin.AffectedClient{}, Gaps: append([]string{}, m.Gaps...),
		}
		for _, c := range m.Clients {
			a.Move.Clients = append(a.Move.Clients, admin.AffectedClient(c))
		}
	}
	return a, nil
}

// followRoutes disconnects the ZooKeeper clients whenever a route change switches paths to a tier
// with separate storage, so that they reread those paths and set their watches again.
func (v *memberBackend) followRoutes(ctx context.Context, node *coord.Node) {
	moved, was := node.Rerouted(), node.Settings().Routes
	for {
		select {
		case <-ctx.Done():
			return
		case <-moved:
		}
		moved = node.Rerouted() // before reading the routes, so that no change is missed
		now := node.Settings().Routes
		if clients := v.srv.clients.Load(); clients != nil {
			clients.SetMajorityOnly(routespec.MajorityOnly(routespec.FromCoord(now)))
			if !coord.SameTrees(was, now) {
				v.srv.log.Info("routes changed: disconnecting clients so that they reread data and reset their watches", "clients",
					clients.SendAway())
			}
		}
		was = now
	}
}
