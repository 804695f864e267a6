package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/routespec"
)

func NewRoutes() *cobra.Command {
	c, output := &cli.AdminClient{}, ""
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
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			var a admin.RoutesAnswer
			if err := c.Get(cmd.Context(), "/v1/routes", &a); err != nil {
				return err
			}
			if output == "json" {
				return cli.PrintJSON(cmd.OutOrStdout(), a)
			}
			since := "the cluster has not decided its routes yet: these are what the member was " +
				"told"
			if a.Since != nil {
				since = "since " + a.Since.Local().Format(time.DateTime)
			}
			err := cli.PrintRoutes(cmd.OutOrStdout(), routespec.FromAdmin(a.Routes))
			_, more := fmt.Fprintf(cmd.OutOrStdout(), "\n%s\n", since)
			return errors.Join(err, more)
		},
	}
	c.Register(cmd.PersistentFlags())
	cli.OutputFlag(cmd.Flags(), &output)
	cmd.AddCommand(
		newRouteChange(c, "set PREFIX=TIER...", "Give prefixes a tier", "set",
			func(spec string) error {
				_, err := routespec.Parse(spec)
				return err
			}),
		newRouteChange(c, "remove PREFIX...", "Take prefixes their own routes: the one above "+
			"counts", "remove", routespec.CheckPrefix),
	)
	return cmd
}

// newRouteChange returns a subcommand that validates each argument with check, and sends it as the
// query parameter key.
func newRouteChange(
	c *cli.AdminClient, use, short, key string, check func(string) error,
) *cobra.Command {
	hide, yes, output := false, false, ""
	cmd := &cobra.Command{
		Use: use, Short: short, Long: short + ".\n\nWithout --yes it only tells what that would " +
			"do.", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckOutput(output); err != nil {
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
			plan, err := c.ChangeRoutes(cmd.Context(), query)
			if err != nil {
				return err
			}
			if output == "text" {
				err = printEffects(cmd.OutOrStdout(), plan.Effects)
			} else if !yes {
				err = cli.PrintJSON(cmd.OutOrStdout(), plan)
			}
			if err != nil {
				return err
			}
			if !yes {
				return fmt.Errorf("nothing is changed: say %s to do it",
					consent(plan.Effects, hide))
			}
			query.Del("dry")
			if plan, err = c.ChangeRoutes(cmd.Context(), query); err != nil {
				return err
			}
			if output == "json" {
				err = cli.PrintJSON(cmd.OutOrStdout(), plan)
			} else {
				err = cli.PrintRoutes(cmd.OutOrStdout(), routespec.FromAdmin(plan.Routes))
			}
			_, more := fmt.Fprintln(cmd.ErrOrStderr(),
				"changed on all members. Those that are told --route, by flag or file, must be "+
					"told the new routes, or none, before their next start")
			return errors.Join(err, more)
		},
	}
	cli.OutputFlag(cmd.Flags(), &output)
	cmd.Flags().BoolVar(&hide, "hide", false, "also if znodes go out of sight")
	cmd.Flags().BoolVar(&yes, "yes", false, "do it")
	return cmd
}

// consent returns the flags that are needed to accept the effects.
func consent(effects []admin.RouteEffect, hide bool) string {
	if !hide && slices.ContainsFunc(effects, func(e admin.RouteEffect) bool {
		return e.Hidden > 0
	}) {
		return "--yes --hide"
	}
	return "--yes"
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
