package server

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/clusterconf"
)

// changeRoutes implements POST /v1/routes.
func (v *memberBackend) changeRoutes(
	ctx context.Context, c admin.RouteChange,
) (a admin.RoutesAnswer, err error) {
	node, err := v.opened()
	if err != nil {
		return a, err
	}

	change := coord.RouteChange{Remove: c.Remove, Hide: c.Hide, Move: c.Move, Dry: c.Dry,
		DiscardHidden: c.DiscardHidden}
	for _, spec := range c.Set {
		r, err := clusterconf.ParseRoute(spec)
		if err != nil {
			return a, fmt.Errorf("%q: %w", spec, err)
		}
		change.Set = append(change.Set, r)
	}
	plan, err := node.ChangeRoutes(ctx, change)
	if err != nil {
		return a, err
	}

	a.Routes = plan.Routes
	if !c.Dry {
		a.Since = new(node.Settings().Since)
		if v.srv.nonVoter() != nil {
			o, _ := v.askOverview(ctx) // the change has succeeded, even if its time stays unknown
			a.Since = o.Routes.Since
		}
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
		m.Obstacles, m.Gaps = append([]string{}, m.Obstacles...), append([]string{}, m.Gaps...)
		m.Clients = append([]coord.AffectedClient{}, m.Clients...)
		a.Move = m
	}
	return a, nil
}
