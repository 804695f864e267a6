package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/clusterconf"
)

func NewRoutes() *cobra.Command {
	c, output := &cli.AdminClient{}, ""
	cmd := &cobra.Command{
		Use:   "routes",
		Short: "Show or change the tier of each path prefix",
		Long: `Show the routes, which assign each path prefix to a consistency tier, and when they
last changed. All members share the same routes, and a change applies to all of them together.

Switching a prefix between the strong and readonly tiers changes only how reads are served. With
--move, a switch from either of them to the eventual tier, or back, keeps the znodes and their
watches, and ephemeral znodes still belong to their sessions.

Any other change of tier hides the prefix's existing znodes. They are not deleted: they stay in the
old tier, where clients cannot see them, and reappear if you undo the change.

"strata routes set" and "strata routes remove" preview the znodes that a change affects. They change
nothing without --yes, hide no znodes without --hide, and delete none without --discard-hidden. They
name each route option that the change removes. They always refuse to hide an ephemeral znode on a
strong or readonly route, because it may be a lock. All members must be running.`,
		Example: `  strata routes
  strata routes set /jobs=eventual --dry-run  # preview the change and the affected clients
  strata routes set /jobs=eventual --move --yes
  strata routes set /services/app=strong --move --yes
  strata routes set /sched=strong,changes=64MiB --yes  # keep a change log
  strata routes remove /jobs --yes            # fall back to the parent prefix's route`,
		Args: cli.Args(0, 0),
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
			since := "the cluster has not committed its routes yet: these are the member's configured routes"
			if a.Since != nil {
				since = "since " + a.Since.Local().Format(time.DateTime)
			}
			err := cli.PrintRoutes(cmd.OutOrStdout(), a.Routes)
			_, more := fmt.Fprintf(cmd.OutOrStdout(), "\n%s\n%s", since, describeChangeLogs(&a))
			return errors.Join(err, more)
		},
	}
	c.Register(cmd.PersistentFlags())
	cli.OutputFlag(cmd.Flags(), &output)
	cmd.AddCommand(
		newRouteChange(c, "set PREFIX=TIER...", "Route path prefixes to a tier", "set",
			func(spec string) error {
				_, err := clusterconf.ParseRoute(spec)
				return err
			}),
		newRouteChange(c, "remove PREFIX...", "Remove routes, so that the parent prefix's route applies", "remove", clusterconf.CheckRoutePrefix),
	)
	return cmd
}

// newRouteChange returns a subcommand of "strata routes" that validates each of its arguments, and
// sends them to the admin API under the given query parameter.
func newRouteChange(
	c *cli.AdminClient, use, short, key string, check func(string) error,
) *cobra.Command {
	var hide, move, discardHidden, dryRun, yes bool
	output := ""
	cmd := &cobra.Command{
		Use: use, Short: short, Long: short + ".\n\nWithout --yes, the command only previews the change.", Args: cli.Args(1, math.MaxInt),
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
			} else if move || dryRun {
				query.Set("move", "true")
			}
			if discardHidden {
				query.Set("discard-hidden", "true")
			}
			plan, err := c.ChangeRoutes(cmd.Context(), query)
			if err != nil {
				return err
			}
			var current admin.RoutesAnswer
			if err := c.Get(cmd.Context(), "/v1/routes", &current); err != nil {
				return err
			}
			switch {
			case output == "text" && plan.Move != nil:
				err = printMove(cmd.OutOrStdout(), plan.Effects, plan.Move)
			case output == "text":
				err = printEffects(cmd.OutOrStdout(), plan.Effects)
			case !yes:
				err = cli.PrintJSON(cmd.OutOrStdout(), plan)
			}
			err = errors.Join(err, warnOfLowerZxids(cmd.ErrOrStderr(), &plan),
				warnOfRemovedOptions(cmd.ErrOrStderr(), current.Routes, plan.Routes),
				warnOfRestartedLogs(cmd.ErrOrStderr(), current.Routes, plan.Routes))
			switch {
			case err != nil:
				return err
			case plan.Move != nil && plan.Move.Discarded > 0 && !discardHidden:
				return fmt.Errorf("no routes were changed: the move would delete %d hidden znodes: reveal them with --hide instead of --move, or pass --discard-hidden",
					plan.Move.Discarded)
			case !yes && plan.Move != nil && len(plan.Move.Obstacles) > 0:
				return errors.New("no routes were changed: the znodes cannot be moved")
			case dryRun && plan.Move != nil:
				_, err = fmt.Fprintln(cmd.ErrOrStderr(),
					"no routes were changed: replace --dry-run with --move --yes to confirm")
				return err
			case dryRun:
				return nil
			case !yes:
				return fmt.Errorf("no routes were changed: pass %s to confirm",
					confirmationFlags(plan.Effects, hide))
			}
			query.Del("dry")
			if plan, err = c.ChangeRoutes(cmd.Context(), query); err != nil {
				return err
			}
			if output == "json" {
				err = cli.PrintJSON(cmd.OutOrStdout(), plan)
			} else {
				err = cli.PrintRoutes(cmd.OutOrStdout(), plan.Routes)
			}
			_, more := fmt.Fprintln(cmd.ErrOrStderr(),
				"routes changed. An unreachable member keeps its old routes until it returns. If you set --route by flag or file, update or remove that setting before you add or replace a member")
			return errors.Join(err, more)
		},
	}
	cli.OutputFlag(cmd.Flags(), &output)
	cmd.Flags().BoolVar(&hide, "hide", false, "allow the change even if it hides existing znodes")
	cmd.Flags().BoolVar(&move, "move", false,
		"carry the znodes along when a prefix changes to or from the eventual tier")
	cmd.Flags().BoolVar(&discardHidden, "discard-hidden", false,
		"allow a move to delete the znodes that an earlier --hide has left in the new tier")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false,
		"only report what would move and which clients it would affect")
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm the change")
	cmd.MarkFlagsMutuallyExclusive("hide", "move")
	cmd.MarkFlagsMutuallyExclusive("hide", "discard-hidden")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "yes")
	return cmd
}

// confirmationFlags returns the flags that the user must add to apply a route change.
func confirmationFlags(effects []admin.RouteEffect, hide bool) string {
	if !hide && slices.ContainsFunc(effects, func(e admin.RouteEffect) bool {
		return e.Hidden > 0
	}) {
		if slices.ContainsFunc(effects, func(e admin.RouteEffect) bool {
			return e.To == coord.TierEventual && clusterconf.IsReplicated(e.From) ||
				e.From == coord.TierEventual && clusterconf.IsReplicated(e.To)
		}) {
			return "--yes --move (keeps the znodes) or --yes --hide"
		}
		return "--yes --hide"
	}
	return "--yes"
}

func printEffects(w io.Writer, effects []admin.RouteEffect) error {
	if len(effects) == 0 {
		_, err := fmt.Fprintln(w,
			"no znodes are hidden; only read consistency or route options change")
		return err
	}
	for _, e := range effects {
		if _, err := fmt.Fprintf(w, "%s: from the %s to the %s tier: hides %d znodes (%d ephemeral, owned by %d sessions) and reveals %d\n",
			e.Prefix, e.From, e.To, e.Hidden, e.Ephemerals, len(e.Sessions), e.Appear); err != nil {
			return err
		}
	}
	return nil
}
