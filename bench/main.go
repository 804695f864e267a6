// Bench compares Strata with ZooKeeper and etcd, or with another commit of Strata, and runs the
// scenarios that measure single features. The script bench/run builds and starts it.
// bench/README.md describes the method and the workloads.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/strata-coord/strata/bench/availability"
	"github.com/strata-coord/strata/bench/config"
	"github.com/strata-coord/strata/bench/discovery"
	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/discovery/driver/feature"
	"github.com/strata-coord/strata/bench/discovery/driver/service"
	"github.com/strata-coord/strata/bench/index"
	"github.com/strata-coord/strata/bench/interfaces"
	"github.com/strata-coord/strata/bench/member"
	"github.com/strata-coord/strata/bench/overload"
	"github.com/strata-coord/strata/bench/shards"
	"github.com/strata-coord/strata/bench/watchers"
)

const usage = `Usage:
  bench/run [flags]                  compare Strata with ZooKeeper and etcd (about 28 minutes)
  bench/run full [flags]             also run the slow workloads (about 60 minutes)
  bench/run quick [flags]            run one round of the throughput workloads (about 10 minutes)
  bench/run smoke [flags]            run the default workloads at tiny sizes, to test the setup
  bench/run compare COMMIT [flags]   compare the working tree with COMMIT (about 6 minutes)
  bench/run report FILE              regenerate the page, the chart and the README's table
  bench/run build                    only build the binaries
  bench/run SCENARIO [-quick]        measure one feature: config, discovery, index, interfaces,
                                     library, overload, shards or watchers
  bench/run availability [flags]     apply faults to each system (about 15 minutes per system)

The first two commands write their results to bench/, or to $STRATA_BENCH_OUT. The other commands,
and runs with -only but without -update, print to standard output instead.

Flags:
  -only TEXT       run only the workloads whose name contains TEXT, or the group named TEXT, such
                   as 'one client'; separate alternatives with commas. With compare, a TEXT that
                   matches no default workload selects from the others, such as failover or tls
  -update          replace the measured workloads in the stored results, and keep all others
  -rounds N        number of rounds (default 3)
  -duration TIME   length of each throughput measurement (default 2.5s, or 1s with compare)
  -limit TIME      skip workloads that would not finish within TIME (default: no limit)
  -port PORT       first of the 60 loopback ports that servers use (default 27000)

Environment:
  STRATA_BENCH_BUILD   plain or profile-guided (default: plain with compare and scenarios,
                       otherwise profile-guided if packaging/strata.pgo exists)
  STRATA_BIN           measure this server instead of building the working tree

` + availability.Usage + "\n" + interfaces.Usage + "\n" + overload.Usage + "\n" +
	overload.LibraryUsage + "\n" + watchers.Usage

// scenarios are the subcommands that measure one feature. Each parses its own flags.
var scenarios = map[string]func(ctx context.Context, args []string, w io.Writer) error{
	"config": config.Run, "discovery": discovery.Run, "index": index.Run,
	"library": overload.RunLibrary, "overload": overload.Run, "shards": shards.Run,
	"watchers": func(ctx context.Context, args []string, w io.Writer) error {
		return watchers.Run(ctx, args, describeMachine(), w)
	},
	"interfaces": func(ctx context.Context, args []string, w io.Writer) error {
		return interfaces.Run(ctx, args, describeMachine(), w)
	},
	"availability": func(ctx context.Context, args []string, w io.Writer) error {
		return availability.Run(ctx, args, describeMachine(), w)
	},
}

func main() {
	ctx, stop := runContext()
	err := runCommand(ctx, os.Args[1:])
	stop()
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Print(usage)
	case err != nil:
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func runCommand(ctx context.Context, args []string) error {
	name := modeDefault
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		name, args = args[0], args[1:]
	}
	if run, ok := scenarios[name]; ok {
		return run(ctx, args, os.Stdout)
	}
	switch name {
	case modeDefault, modeFull, modeQuick, modeSmoke:
		return runBenchmark(ctx, name, args)
	case modeCompare:
		if len(args) == 0 {
			return errors.New("usage: bench/run compare COMMIT [flags]")
		}
		return runComparison(ctx, args[0], args[1:])
	case "report":
		if len(args) != 1 {
			return errors.New("usage: bench/run report FILE")
		}
		run, err := readRun(args[0])
		if err != nil {
			return err
		}
		return writeReports(run, filepath.Dir(args[0]))
	case "drive":
		if len(args) < 2 {
			return errors.New("usage: bench drive DRIVER SPEC [SPEC]")
		}
		return serveAsDriver(ctx, args[0], args[1:])
	case member.Command:
		return member.Serve(ctx, args, os.Stdin, os.Stdout)
	case availability.DriverCommand:
		return availability.ServeDriver(ctx, os.Stdin, os.Stdout)
	case burst.Command:
		if len(args) != 1 {
			return fmt.Errorf("usage: bench %s SPEC", name)
		}
		return burst.Serve(ctx, args[0], overload.OpenClient, os.Stdin, os.Stdout)
	case service.Command:
		if len(args) != 1 {
			return fmt.Errorf("usage: bench %s SPEC", name)
		}
		return service.Serve(ctx, args[0], overload.OpenLibrary)
	case feature.Command:
		if len(args) != 1 {
			return fmt.Errorf("usage: bench %s SPEC", name)
		}
		return feature.Run(ctx, args[0], interfaces.Open, os.Stdout)
	case watchers.HelperCommand:
		return watchers.ServeHelper(ctx, os.Stdin, os.Stdout)
	case "help":
		return flag.ErrHelp
	}
	return fmt.Errorf("unknown command %q; see bench/run help", name)
}

// options holds the command-line flags. A zero value selects the default of the plan.
type options struct {
	only     string
	rounds   int
	duration time.Duration
	limit    time.Duration
	port     int
	update   bool
}

func parseOptions(args []string) (options, error) {
	var o options
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&o.only, "only", "", "")
	flags.BoolVar(&o.update, "update", false, "")
	flags.IntVar(&o.rounds, "rounds", 0, "")
	flags.DurationVar(&o.duration, "duration", 0, "")
	flags.DurationVar(&o.limit, "limit", 0, "")
	flags.IntVar(&o.port, "port", 27000, "")
	switch err := flags.Parse(args); {
	case err != nil:
		return o, fmt.Errorf("%w; see bench/run help", err)
	case flags.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q; see bench/run help", flags.Arg(0))
	case o.rounds < 0 || o.duration < 0 || o.limit < 0:
		return o, errors.New("-rounds, -duration and -limit must not be negative")
	}
	return o, nil
}
