package server

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api"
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
		r, err := api.ParseRoute(spec)
		if err != nil {
			return a, fmt.Errorf("%q: %w", spec, err)
		}
		change.Set = append(change.Set, coord.Route(r))
	}
	plan, err := node.ChangeRoutes(ctx, change)
	if err != nil {
		return a, err
	}

	a.Routes = adminRoutes(plan.Routes)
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
		a.Move = &admin.MovePlan{
			Znodes: m.Znodes, Ephemerals: m.Ephemerals, Sessions: m.Sessions, Bytes: m.Bytes,
			Discarded: m.Discarded, Obstacles: append([]string{}, m.Obstacles...),
			Clients: []admin.AffectedClient{}, Gaps: append([]string{}, m.Gaps...),
			DisabledRules: m.DisabledRules,
		}
		for _, c := range m.Clients {
			a.Move.Clients = append(a.Move.Clients, admin.AffectedClient(c))
		}
	}
	return a, nil
}

// adminRoutes converts routes for the admin API.
func adminRoutes(from []coord.Route) (routes []admin.Route) {
	for _, r := range from {
		t := admin.Route{Prefix: r.Prefix, Tier: r.Tier, History: r.History,
			AllowLocks: r.AllowLocks}
		if r.MaxStaleness > 0 {
			t.MaxStaleness = r.MaxStaleness.String()
		}
		if r.HistoryAge > 0 {
			t.HistoryAge = r.HistoryAge.String()
		}
		routes = append(routes, t)
	}
	return routes
}
