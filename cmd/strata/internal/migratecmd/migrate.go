package migratecmd

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/cutover"
	"github.com/strata-coord/strata/internal/retry"
)

// NewMigrate returns "strata migrate".
func NewMigrate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Replace a running ZooKeeper ensemble, or roll back to it",
		Long: `Replace a running ZooKeeper ensemble with Strata on the same servers and client ports.
Clients keep their sessions, ephemeral znodes, locks and watches, and see one disconnection.

Start "strata migrate run" beside every server. Then, on any server, run "check" and "cutover", and
later either "rollback" or "finalize". If a cutover or rollback is interrupted, repeat the command
to resume it, or run "abort".`,
		Example: `  strata migrate check   --config zoo.cfg --key-file strata.key
  strata migrate cutover --config zoo.cfg --key-file strata.key
  strata migrate finalize --yes`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.UnknownSubcommand(cmd, args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(
		newRun(),
		coordinating("check", "Check whether the ensemble can be switched",
			`Check whether a cutover to Strata can succeed, while ZooKeeper keeps serving. The
command converts each server's data as a dry run. It reports settings that Strata does not support,
SASL and TLS credentials that you must convert to Strata's formats yourself, and the shortest
session timeout. It also estimates how long the cutover would leave clients disconnected under the
current load.

After a cutover, the command checks whether a rollback to ZooKeeper is possible instead. The exit
code is 1 if a problem prevents the cutover or rollback, or if the current system is not serving
clients.`, printPreflight),
		switching("cutover", cutover.Strata, "Stop ZooKeeper and start Strata in its place",
			`Switch the ensemble from ZooKeeper to Strata. The command runs "strata migrate check",
stops all ZooKeeper servers, and fences them: it replaces their data directories with dangling
symbolic links, so that they cannot restart. It then starts Strata from the most up-to-date data
among a majority of the voting ZooKeeper servers. Repeat the command to resume an interrupted
cutover.`),
		switching("rollback", cutover.ZooKeeper, "Stop Strata and start ZooKeeper from its state",
			`Switch the ensemble from Strata back to ZooKeeper. The command stops all Strata
members, and fences them: it replaces their data directories with dangling symbolic links, so that
they cannot restart. It then starts ZooKeeper from the most up-to-date data among a majority of the
voting members. ZooKeeper clients keep their sessions. Repeat the command to resume an interrupted
rollback.`),
		coordinating("abort", "Abort an interrupted cutover or rollback",
			`Cancel an interrupted cutover or rollback, and restart the system (ZooKeeper or Strata)
that served clients before it. The exit code is 1 if neither system serves clients afterwards.

If a majority of the servers may already have agreed to start the new system, canceling is unsafe.
The command then completes the switch instead, and exits with 1. To switch back, run
"strata migrate rollback" if Strata is now serving, or "strata migrate cutover" if ZooKeeper is.`,
			func(cmd *cobra.Command, c *cutover.Coordinator) error {
				done, err := c.Abort(cmd.Context())
				return printOutcome(cmd, &done, err)
			}),
		coordinating("status", "Show the migration state of each server",
			`Show which system each server runs, and whether a switch is in progress. The exit code is 1
if a server is unreachable or has failed to start its system.`, printStatus),
		newFinalize(),
	)
	return cmd
}

// coordinating returns a "strata migrate" subcommand that sends requests to the "strata migrate
// run" process on each server.
func coordinating(
	name, short, long string, run func(*cobra.Command, *cutover.Coordinator) error,
) *cobra.Command {
	s := new(site)
	cmd := &cobra.Command{
		Use: name, Short: short, Long: long, Args: cli.Args(0, 0),
		Example: "  strata migrate " + name + " --config zoo.cfg --key-file strata.key",
		RunE: func(cmd *cobra.Command, _ []string) error {
			network, err := s.open()
			if err != nil {
				return err
			}
			defer network.Close()
			return withRemedy(run(cmd, &cutover.Coordinator{
				Peers: s.peers, Transport: network, Progress: func(step cutover.Step) {
					fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s %s done\n", name,
						time.Now().Format("15:04:05.000"), step)
				},
				Waiting: func(s cutover.System, limit time.Duration) {
					fmt.Fprintf(cmd.ErrOrStderr(), "%s: waiting up to %v for %s to serve clients\n",
						name, limit, s)
				},
			}))
		},
	}
	s.register(cmd.Flags())
	return cmd
}

// withRemedy adds advice to the errors that several commands share.
func withRemedy(err error) error {
	switch {
	case errors.Is(err, cutover.ErrNotServing):
		return fmt.Errorf("%w: see the logs of the servers and of \"strata migrate run\", which "+
			"retries a failed start every second", err)
	case errors.Is(err, cutover.ErrUnreachable):
		return fmt.Errorf("%w: start \"strata migrate run\" there, or pass --allow-missing to "+
			"the cutover or rollback", err)
	}
	return err
}

func switching(name string, to cutover.System, short, long string) *cobra.Command {
	partial := false
	cmd := coordinating(name, short, long, func(cmd *cobra.Command, c *cutover.Coordinator) error {
		done, err := c.Switch(cmd.Context(), to, partial)
		return printOutcome(cmd, &done, err)
	})
	cmd.Flags().BoolVar(&partial, "allow-missing", false,
		"proceed even if a minority of the servers does not respond")
	return cmd
}

func printOutcome(cmd *cobra.Command, done *cutover.Outcome, err error) error {
	switch {
	case errors.Is(err, cutover.ErrNoMajority):
		return fmt.Errorf("%w: servers may be stopped: fix the cause, and then repeat the command "+
			"or run \"strata migrate abort\"", err)
	case err != nil:
		return err
	case done.Pause == 0:
		return cli.PrintText(cmd.OutOrStdout(),
			fmt.Sprintf("%s is serving; no switch is in progress\n", done.Plan.System))
	}
	return cli.PrintText(cmd.OutOrStdout(), fmt.Sprintf("%s is serving after a pause of %v\n",
		done.Plan.System, done.Pause.Round(time.Millisecond)))
}

func printPreflight(cmd *cobra.Command, c *cutover.Coordinator) error {
	results, failed := c.Preflight(cmd.Context())
	var b strings.Builder
	for _, r := range results {
		if r.Err != nil {
			continue
		}
		fmt.Fprintf(&b, "%s: %d znodes, %d sessions", r.Name, r.Report.Znodes, r.Report.Sessions)
		if t := r.Report.ShortestTimeout; t > 0 {
			fmt.Fprintf(&b, ", shortest session timeout %v", t)
		}
		if t := r.Report.Pause; t > 0 {
			fmt.Fprintf(&b, ", estimated pause %v at the current load, plus the stop command", t)
		}
		b.WriteString("\n")
		for _, text := range r.Report.Problems {
			fmt.Fprintf(&b, "  problem: %s\n", text)
		}
		for _, text := range r.Report.Warnings {
			fmt.Fprintf(&b, "  warning: %s\n", text)
		}
	}
	return errors.Join(cli.PrintText(cmd.OutOrStdout(), b.String()), failed)
}

func printStatus(cmd *cobra.Command, c *cutover.Coordinator) error {
	rows := [][]string{{"SERVER", "SYSTEM", "GENERATION", "STATE"}}
	var failures []string
	for _, r := range c.Status(cmd.Context()) {
		if r.Err != nil {
			rows = append(rows, []string{r.Name, "-", "-", "unreachable"})
			failures = append(failures, fmt.Sprintf("%s: %v", r.Name, r.Err))
			continue
		}
		state := "started"
		switch {
		case r.Record.Accepted != nil:
			state = "switch in progress, ready to start " + string(r.Record.Accepted.System)
		case r.Record.Promised != 0:
			state = "switch in progress"
		case r.StartError != "":
			state = "failed to start"
			failures = append(failures, r.Name+": failed to start: "+r.StartError)
		case !r.Record.Started:
			state = "starting"
		}
		rows = append(rows, []string{
			r.Name, string(r.Record.Plan.System), strconv.FormatUint(r.Record.Generation, 10), state,
		})
	}
	if err := cli.PrintTable(cmd.OutOrStdout(), rows); err != nil || len(failures) == 0 {
		return err
	}
	return errors.New(strings.Join(failures, "; "))
}

func newFinalize() *cobra.Command {
	c, yes := new(cli.AdminClient), false
	cmd := &cobra.Command{
		Use:   "finalize",
		Short: "End the period in which a migration can be rolled back",
		Long: `End the migration of a cluster that "strata migrate cutover" or "strata import"
created. Afterwards, the cluster can never be rolled back to ZooKeeper.

Finalizing enables the features whose data the original ZooKeeper could not store: eventual routes
(path prefixes that are replicated by gossip instead of Raft), values too large for one transaction,
and container and TTL znodes if that ZooKeeper did not support them.

After a cutover, finalize only when "strata migrate status" shows every server as started on Strata,
because this command does not check that. On a server that missed the cutover, nothing prevents
ZooKeeper from running. It cannot accept writes, but serves old data if its read-only mode is
enabled.

ZooKeeper clients are disconnected once, and receive secret session passwords when they reconnect.
The command then waits for the longest session timeout, after which ZooKeeper's guessable passwords
are rejected. The cluster completes the finalization even if the command is interrupted.`,
		Example: `  strata migrate finalize --yes`,
		Args:    cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !yes {
				return errors.New("a finalized migration cannot be rolled back: after a cutover, " +
					"check that \"strata migrate status\" shows every server as started on Strata, " +
					"and then pass --yes to confirm")
			}
			ctx := cmd.Context()
			body, err := c.Do(ctx, http.MethodPost, "/v1/finalize", nil,
				http.Header{"Strata-Confirm": {"finalize"}}, nil)
			if err != nil {
				return err
			}
			defer body.Close()
			fmt.Fprintln(cmd.ErrOrStderr(), "finalize: waiting for the longest session timeout, "+
				"so that all clients can reconnect and get new session passwords")
			for {
				var s admin.Status
				if err := c.Get(ctx, "/v1/status", &s); err != nil {
					return err
				}
				if s.Ready && s.Migration == "" {
					return cli.PrintText(cmd.OutOrStdout(), "the migration is finalized\n")
				}
				if err := retry.Sleep(ctx, 250*time.Millisecond); err != nil {
					return err
				}
			}
		},
	}
	c.Register(cmd.Flags())
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm that the migration cannot be rolled back")
	return cmd
}
