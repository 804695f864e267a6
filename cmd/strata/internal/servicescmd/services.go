package servicescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/tiers"
)

const (
	servicesDir = "/services"
	// requestTimeout bounds a request to the cluster.
	requestTimeout = 10 * time.Second
	// maxConcurrentCounts limits how many services have their instances counted concurrently.
	maxConcurrentCounts = 32
)

// servicesCommand implements "strata services". Its subcommands share its connection flags.
type servicesCommand struct {
	cluster cli.ClusterClient
	login   string // the file name given by --login
	output  string
	below   string
	watch   bool
}

func New() *cobra.Command {
	c := &servicesCommand{}
	cmd := &cobra.Command{
		Use:        "services [NAME]",
		Short:      "List, register and drain service instances",
		SuggestFor: []string{"service", "discovery", "instances", "catalog"},
		Long: `List all services or, given NAME, the instances of one service with their state,
zone, version and weight. NAME is a child of /services, or an absolute path. The column READY
excludes unreachable instances, even if callers use them as a last resort.

Listing all services requires read permission on /services. With permission only on your own
prefix, pass that to --below.

With -w, print a line whenever an instance is added, changed or removed, until SIGTERM or SIGINT.
With -o json, print the response of GET /v1/services/NAME, and one line per change.

The command connects to the cluster given by --members or STRATA_MEMBERS. It exits with 0 on
success, 3 if the service has no instances, and 1 on any other failure.`,
		Example: `  strata services
  strata services --below /services/web
  strata services api
  strata services api -w
  strata services register api 10.0.0.5:9090 --check-http /healthz
  strata services drain api 10.0.0.5:9090 --why "disk replacement"`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return cli.UnknownSubcommand(cmd, args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckOutput(c.output); err != nil {
				return err
			}
			if len(args) == 0 {
				if c.watch {
					return errors.New("-w requires the NAME of a service")
				}
				return c.run(cmd, func(ctx context.Context, a discovery.Reader) error {
					return c.list(ctx, cmd, a)
				})
			}
			if c.below != "" {
				return errors.New("--below lists services: omit either it or NAME")
			}
			name := cli.TrimSlash(args[0])
			dir, err := settings.ServiceDir(name)
			if err != nil {
				return err
			}
			return c.run(cmd, func(ctx context.Context, a discovery.Reader) error {
				return c.show(ctx, cmd, a, name, dir)
			})
		},
	}
	c.cluster.Register(cmd.PersistentFlags())
	cli.LoginFlag(cmd.PersistentFlags(), &c.login)
	cli.OutputFlag(cmd.Flags(), &c.output)
	cmd.Flags().StringVar(&c.below, "below", "", "list only the services at or below this `PATH`, which may be relative to /services")
	cmd.Flags().BoolVarP(&c.watch, "watch", "w", false, "keep running and print each change to the service's instances")
	cmd.AddCommand(newServicesRegister(c), newServicesDrain(c), newServicesDrains(c),
		newServicesPolicy(c), newServicesRemove(c))
	return cmd
}

// run connects to the cluster, logs in and calls the given function. SIGTERM and SIGINT cancel that
// function's context.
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

// list prints the services with the number of their instances.
func (c *servicesCommand) list(ctx context.Context, cmd *cobra.Command, a discovery.Reader) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	names, err := c.names(ctx, a)
	if err != nil {
		return err
	}

	sets, errs := make([]*discovery.Set, len(names)), make([]error, len(names))
	var work errgroup.Group
	work.SetLimit(maxConcurrentCounts)
	for n, name := range names {
		work.Go(func() error {
			dir, _ := settings.ServiceDir(name) // Follow rejects an invalid path
			var w *discovery.Watcher
			if w, errs[n] = discovery.Follow(ctx, a, dir); errs[n] == nil {
				sets[n] = w.Set()
				w.Close()
			}
			return nil
		})
	}
	_ = work.Wait()

	readable, rows := []string{}, [][]string{{"SERVICE", "INSTANCES", "READY", "NOTE"}}
	var withheld []string
	for n, name := range names {
		if errors.Is(errs[n], tiers.ErrNoAuth) {
			continue
		}
		row := []string{name, "?", "?", ""}
		switch s := sets[n]; {
		case s == nil:
		case servicejson.Withheld(s):
			row[2], row[3] = "0", withheldText
			withheld = append(withheld, name)
		default:
			row[1], row[2] = fmt.Sprint(s.Len()), fmt.Sprint(countHealthy(s))
		}
		readable, rows = append(readable, name), append(rows, row)
	}

	hidden := len(names) - len(readable)
	defer cli.ReportHidden(cmd, hidden)
	if c.output == "json" {
		return cli.PrintJSONLine(cmd.OutOrStdout(), struct {
			Services []string `json:"services"`
			Withheld []string `json:"withheld,omitempty"` // see servicejson.Withheld
			Hidden   int      `json:"hidden,omitempty"`
		}{readable, withheld, hidden})
	}
	if len(names) == 0 {
		cli.PrintError(cmd.ErrOrStderr(), errors.New("no services are registered: see \"strata services register --help\""))
		return nil
	}
	return cli.PrintTable(cmd.OutOrStdout(), rows)
}

// names returns the services to list, in the form that NAME takes.
func (c *servicesCommand) names(ctx context.Context, a discovery.Reader) ([]string, error) {
	root, err := settings.ServiceDir(cli.TrimSlash(cmp.Or(c.below, servicesDir)))
	if err != nil {
		return nil, fmt.Errorf("--below: %w", err)
	}
	directory := discovery.NewDirectory(a, root, maxConcurrentCounts)
	defer directory.Close()
	children, err := directory.Names(ctx)
	if root == servicesDir && errors.Is(err, tiers.ErrNoAuth) {
		err = fmt.Errorf("%w: pass your own prefix to --below", err)
	}
	if root == servicesDir || err != nil {
		return children, err
	}

	// The children of a prefix can be instances of the prefix itself, or nested services.
	w, err := discovery.Follow(ctx, a, root)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	var names []string
	prefix := strings.TrimPrefix(root, servicesDir+"/")
	if s := w.Set(); s.Len() > 0 || servicejson.Withheld(s) {
		names = append(names, prefix)
	}
	var stats tiers.Query
	for _, child := range children {
		stats.Parts = append(stats.Parts, tiers.Part{Path: root + "/" + child, Want: tiers.WantStat})
	}
	for i, r := range batch.Read(ctx, a.Tier(), stats) {
		if batch.Failed(r.Err) {
			return nil, r.Err
		}
		if r.View.Stat.NumChildren > 0 || errors.Is(r.Err, tiers.ErrNoAuth) { // list counts it as hidden
			names = append(names, prefix+"/"+children[i])
		}
	}
	return names, nil
}

// countHealthy counts the ready instances, except those that callers use as a last resort.
func countHealthy(s *discovery.Set) (n int) {
	for i := range s.Ready() {
		if i.State.TakesCalls() {
			n++
		}
	}
	return n
}

// show prints the instances of a service. With -w, it keeps printing their changes.
func (c *servicesCommand) show(
	ctx context.Context, cmd *cobra.Command, a discovery.Reader, name, dir string,
) error {
	first, cancel := context.WithTimeout(ctx, requestTimeout)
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
	set := w.Set()
	s := servicejson.View{Service: name}.Snapshot(set)
	switch {
	case s.Withheld:
		return fmt.Errorf("service %s fails closed, and its instances cannot be confirmed: %w",
			name, set.Err())
	case len(s.Instances) == 0:
		return cli.Fail(cmd, cli.ExitNotFound, noInstancesError(cmd, name))
	case c.output == "json":
		return cli.PrintJSONLine(out, s)
	}
	return printInstances(out, s, time.Now())
}

// noInstancesError reports that a service has no instances. A name such as "list" is a valid
// service name, but more likely an attempt at a subcommand, so the error covers both readings.
func noInstancesError(cmd *cobra.Command, name string) error {
	if hint := cli.SuggestSubcommand(cmd, name); hint != "" {
		return fmt.Errorf("%q is neither a subcommand nor a service with instances: did you mean %q?", name, hint)
	}
	return fmt.Errorf("service %s has no instances: run \"strata services\" to list all services",
		name)
}
