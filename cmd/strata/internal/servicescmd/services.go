package servicescmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/tiers"
)

const (
	servicesDir = "/services"
	// answerTime bounds a request to the cluster.
	answerTime = 10 * time.Second
	// countsAtOnce limits the services that are counted concurrently.
	countsAtOnce = 32
)

// servicesCommand implements "strata services". Its subcommands share its connection flags.
type servicesCommand struct {
	cluster cli.ClusterClient
	login   string // the file of --login
	output  string
	watch   bool
}

func New() *cobra.Command {
	c := &servicesCommand{}
	cmd := &cobra.Command{
		Use:        "services [NAME]",
		Short:      "List, register and drain service instances",
		SuggestFor: []string{"service", "discovery", "instances", "catalog"},
		Long: `List the services, or the instances of one: their states and since when, zones, versions and weights.
NAME is that of a znode below /services, or a whole path.

With -w it goes on with each change, until SIGTERM or SIGINT: a line for each instance that comes,
changes or goes. -o json prints what GET /v1/services/NAME answers, and each change as a line.

It asks a member of the cluster, or an agent: see --members, or STRATA_MEMBERS. Exit codes: 0, 3 if
the service has no instances, 1 for any other failure.`,
		Example: `  strata services
  strata services api
  strata services api -w
  strata services register api 10.0.0.5:9090 --check-http /healthz
  strata services drain api 10.0.0.5:9090 --why "a new disk"`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return fmt.Errorf("%q is no command of \"strata services\": there are register, "+
					"drain, drains, policy and remove", args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckOutput(c.output); err != nil {
				return err
			}
			if len(args) == 0 {
				if c.watch {
					return errors.New("-w wants the NAME of a service")
				}
				return c.run(cmd, func(ctx context.Context, a discovery.Reader) error {
					return c.list(ctx, cmd, a)
				})
			}
			dir, err := serviceDir(args[0])
			if err != nil {
				return err
			}
			return c.run(cmd, func(ctx context.Context, a discovery.Reader) error {
				return c.show(ctx, cmd, a, args[0], dir)
			})
		},
	}
	c.cluster.Register(cmd.PersistentFlags())
	cli.LoginFlag(cmd.PersistentFlags(), &c.login)
	cli.OutputFlag(cmd.Flags(), &c.output)
	cmd.Flags().BoolVarP(&c.watch, "watch", "w", false, "go on with each change")
	cmd.AddCommand(newServicesRegister(c), newServicesDrain(c), newServicesDrains(c),
		newServicesPolicy(c), newServicesRemove(c))
	return cmd
}

// run connects, logs in and calls do. SIGTERM and SIGINT cancel its context.
func (c *servicesCommand) run(
	cmd *cobra.Command, do func(context.Context, discovery.Reader) error,
) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if c.watch {
		c.cluster.Warnings = cmd.ErrOrStderr()
	}
	a, err := c.cluster.Connect(ctx)
	if err != nil {
		return err
	}
	defer a.Close()
	tree, _, err := cli.LogIn(a, c.login, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return do(ctx, tree)
}

// serviceDir returns the path of a service.
func serviceDir(name string) (string, error) {
	path := name
	if !strings.HasPrefix(name, "/") {
		path = servicesDir + "/" + name
	}
	if path == "/" || !tiers.ValidPath(path) {
		return "", fmt.Errorf("%q is no name of a service: want one like api, or a path like "+
			"/services/api",
			name)
	}
	return path, nil
}

// list prints the services with the number of their instances.
func (c *servicesCommand) list(ctx context.Context, cmd *cobra.Command, a discovery.Reader) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	directory := discovery.NewDirectory(a, servicesDir, countsAtOnce)
	defer directory.Close()
	names, err := directory.Names(ctx)
	if err != nil {
		return err
	}
	sets, errs := make([]*discovery.Set, len(names)), make([]error, len(names))
	var work errgroup.Group
	work.SetLimit(countsAtOnce)
	for n, name := range names {
		work.Go(func() error {
			var w *discovery.Watcher
			if w, errs[n] = discovery.Follow(ctx, a, servicesDir+"/"+name); errs[n] == nil {
				sets[n] = w.Set()
				w.Close()
			}
			return nil
		})
	}
	_ = work.Wait()
	readable, rows := []string{}, [][]string{{"SERVICE", "INSTANCES", "READY"}}
	for n, name := range names {
		if errors.Is(errs[n], tiers.ErrNoAuth) {
			continue
		}
		row := []string{name, "?", "?"}
		if s := sets[n]; s != nil {
			row[1], row[2] = fmt.Sprint(s.Len()), fmt.Sprint(len(slices.Collect(s.Ready())))
		}
		readable, rows = append(readable, name), append(rows, row)
	}
	hidden := len(names) - len(readable)
	defer cli.ReportHidden(cmd, hidden)
	if c.output == "json" {
		return cli.PrintJSONLine(cmd.OutOrStdout(), struct {
			Services []string `json:"services"`
			Hidden   int      `json:"hidden,omitempty"`
		}{readable, hidden})
	}
	if len(names) == 0 {
		cli.PrintError(cmd.ErrOrStderr(), errors.New("no services are registered: see \"strata "+
			"services register --help\""))
		return nil
	}
	return cli.PrintTable(cmd.OutOrStdout(), rows)
}

// show prints the instances of a service, and with -w what changes.
func (c *servicesCommand) show(
	ctx context.Context, cmd *cobra.Command, a discovery.Reader, name, dir string,
) error {
	first, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	w, err := discovery.Follow(first, a, dir)
	if err != nil {
		return err
	}
	defer w.Close()
	out := cmd.OutOrStdout()
	if c.watch {
		return follow(ctx, out, w, name, c.output)
	}
	s := discoveryhttp.Tell(name, w.Set())
	switch {
	case w.Set().FailClosed() && w.Set().Err() != nil:
		return fmt.Errorf("service %s fails closed, and its instances cannot be confirmed: %w",
			name,
			w.Set().Err())
	case len(s.Instances) == 0:
		cli.PrintError(cmd.ErrOrStderr(),
			fmt.Errorf("%s has no instances: \"strata services\" lists "+
				"what there is", name))
		return cli.ExitNotFound
	case c.output == "json":
		return cli.PrintJSONLine(out, s)
	}
	return printInstances(out, s, time.Now())
}
