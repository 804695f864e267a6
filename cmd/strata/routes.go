package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord"
)

func newRoutes() *cobra.Command {
	c, output := &adminClient{}, ""
	cmd := &cobra.Command{
		Use:   "routes",
		Short: "Show the cluster's routes, or change them",
		Long: `Show which tier the cluster has for each prefix, and since when. All members have the same routes.

A change takes effect on all members at once. Between strong and readonly, only the way of reading
changes. Paths that move to or from another tier show another tree, as znodes are not moved. So
set and remove first report what is there. They change nothing without --yes, and hide no znodes
without --hide. They always refuse if a client has an ephemeral in the strong tier, as it may be a
lock. All members must be running.`,
		Example: `  strata routes
  strata routes set /jobs=eventual            # what would that do?
  strata routes set /jobs=eventual --yes
  strata routes remove /jobs --yes            # as the prefix above it`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			var a admin.RoutesAnswer
			if err := c.get(cmd.Context(), "/v1/routes", &a); err != nil {
				return err
			}
			if output == "json" {
				return printJSON(cmd.OutOrStdout(), a)
			}
			since := "the cluster has not decided its routes yet: these are what the member was " +
				"told"
			if a.Since != nil {
				since = "since " + a.Since.Local().Format(time.DateTime)
			}
			err := printRoutes(cmd.OutOrStdout(), routesFrom(a.Routes))
			_, more := fmt.Fprintf(cmd.OutOrStdout(), "\n%s\n", since)
			return errors.Join(err, more)
		},
	}
	c.register(cmd.PersistentFlags())
	outputFlag(cmd.Flags(), &output)
	cmd.AddCommand(
		newRouteChange(c, "set PREFIX=TIER...", "Give prefixes a tier", "set",
			func(spec string) error {
				_, err := parseRoute(spec)
				return err
			}),
		newRouteChange(c, "remove PREFIX...", "Take prefixes their own routes: the one above "+
			"counts", "remove", checkPrefix),
	)
	return cmd
}

// newRouteChange makes a subcommand whose arguments, checked one by one, go to the member under a
// key.
func newRouteChange(
	c *adminClient, use, short, key string, check func(string) error,
) *cobra.Command {
	hide, yes, output := false, false, ""
	cmd := &cobra.Command{
		Use: use, Short: short, Long: short + ".\n\nWithout --yes it only tells what that would " +
			"do.", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			for _, a := range args {
				if err := check(a); err != nil {
					return fmt.Errorf("%q: %w", a, err)
				}
			}
			query := url.Values{key: args, "dry": {"true"}}
			if hide {
				query.Set("hide", "true")
			}
			plan, err := c.changeRoutes(cmd.Context(), query)
			if err != nil {
				return err
			}
			if output == "text" {
				err = printEffects(cmd.OutOrStdout(), plan.Effects)
			} else if !yes {
				err = printJSON(cmd.OutOrStdout(), plan)
			}
			if err != nil {
				return err
			}
			if !yes {
				return fmt.Errorf("nothing is changed: say %s to do it",
					consent(plan.Effects, hide))
			}
			query.Del("dry")
			if plan, err = c.changeRoutes(cmd.Context(), query); err != nil {
				return err
			}
			if output == "json" {
				err = printJSON(cmd.OutOrStdout(), plan)
			} else {
				err = printRoutes(cmd.OutOrStdout(), routesFrom(plan.Routes))
			}
			_, more := fmt.Fprintln(cmd.ErrOrStderr(),
				"changed on all members. Those that are told --route, by flag or file, must be "+
					"told the new routes, or none, before their next start")
			return errors.Join(err, more)
		},
	}
	outputFlag(cmd.Flags(), &output)
	cmd.Flags().BoolVar(&hide, "hide", false, "also if znodes go out of sight")
	cmd.Flags().BoolVar(&yes, "yes", false, "do it")
	return cmd
}

// consent has the flags with which these effects are accepted.
func consent(effects []admin.RouteEffect, hide bool) string {
	if !hide && slices.ContainsFunc(effects, func(e admin.RouteEffect) bool {
		return e.Hidden > 0
	}) {
		return "--yes --hide"
	}
	return "--yes"
}

func (c *adminClient) changeRoutes(
	ctx context.Context, query url.Values,
) (a admin.RoutesAnswer, err error) {
	body, err := c.do(ctx, http.MethodPost, "/v1/routes", query,
		http.Header{"Strata-Confirm": {"routes"}}, nil)
	if err != nil {
		return a, err
	}
	return a, decodeAnswer(body, "/v1/routes", &a)
}

func printEffects(w io.Writer, effects []admin.RouteEffect) error {
	if len(effects) == 0 {
		_, err := fmt.Fprintln(w, "all znodes stay where they are; only the way of reading changes")
		return err
	}
	for _, e := range effects {
		if _, err := fmt.Fprintf(w, "%s: from the %s to the %s tier: %d znodes go out of sight, "+
			"%d of them ephemeral, of %d sessions; %d are there already\n",
			e.Prefix, e.From, e.To, e.Hidden, e.Ephemerals, len(e.Sessions), e.Appear); err != nil {
			return err
		}
	}
	return nil
}

// routesFrom are routes as admin tells them.
func routesFrom(from []admin.Route) (routes []route) {
	for _, r := range from {
		x := route{prefix: r.Prefix, tier: r.Tier, history: r.History}
		x.maxStaleness, _ = time.ParseDuration(r.MaxStaleness) // empty: none
		x.historyAge, _ = time.ParseDuration(r.HistoryAge)     // likewise
		routes = append(routes, x)
	}
	return routes
}

// adminRoutes is the other way.
func adminRoutes(from []coord.Route) (routes []admin.Route) {
	for _, r := range from {
		t := admin.Route{Prefix: r.Prefix, Tier: r.Tier, History: r.History}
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

// changeRoutes changes the cluster's routes, for admin.
func (v *memberBackend) changeRoutes(
	ctx context.Context, c admin.RouteChange,
) (a admin.RoutesAnswer, err error) {
	node, err := v.opened()
	if err != nil {
		return a, err
	}
	change := coord.RouteChange{Remove: c.Remove, Hide: c.Hide, Dry: c.Dry}
	for _, spec := range c.Set {
		r, err := parseRoute(spec)
		if err != nil {
			return a, fmt.Errorf("%q: %w", spec, err)
		}
		change.Set = append(change.Set, r.coord())
	}
	plan, err := node.ChangeRoutes(ctx, change)
	if err != nil {
		return a, err
	}
	a.Routes = adminRoutes(plan.Routes)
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
	return a, nil
}

// followRoutes has clients connect again whenever paths have gone to another tree: they read
// anew, and arm their watches there.
func (v *memberBackend) followRoutes(ctx context.Context, node *coord.Node) {
	moved, was := node.Rerouted(), node.Settings().Routes
	for {
		select {
		case <-ctx.Done():
			return
		case <-moved:
		}
		moved = node.Rerouted() // before the routes are looked at, so that no change is missed
		now := node.Settings().Routes
		if clients := v.srv.clients.Load(); clients != nil {
			clients.SetMajorityOnly(majorityOnly(routesOf(now)))
			if !coord.SameTrees(was, now) {
				v.srv.log.Info("paths have gone to another tree: clients connect again", "clients",
					clients.SendAway())
			}
		}
		was = now
	}
}
