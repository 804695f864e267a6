// Bench compares Strata with ZooKeeper and etcd, or with another commit of Strata. The script
// bench/run builds and starts it. docs/benchmarks.md describes the method and the workloads.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/bench/report"
)

const usage = `Usage:
  bench/run [flags]                  compare Strata with ZooKeeper and etcd (under 15 minutes)
  bench/run full [flags]             also run the slow workloads (about 30 minutes)
  bench/run quick [flags]            run one round without failover (about 2 minutes)
  bench/run compare COMMIT [flags]   compare the working tree with COMMIT (40 seconds per round)
  bench/run report FILE              regenerate RESULTS.md from a results.jsonl file

The first two commands write RESULTS.md and results.jsonl to bench/, or to $STRATA_BENCH_OUT.
The quick and compare commands, and any run with -only, print to standard output instead.

Flags:
  -only TEXT       run only the workloads whose name contains TEXT; separate alternatives with
                   commas. With compare, a TEXT that matches no default workload selects from
                   the others, such as agent, tls or failover
  -rounds N        number of rounds (default 3, or 6 with compare)
  -duration TIME   length of each throughput measurement (default 1.2s, or 1.3s with compare)
  -limit TIME      skip workloads that would not finish within TIME (default 14m for the first
                   command, otherwise no limit)
  -port PORT       first of the 20 loopback ports that servers use (default 27000)
`

func main() {
	// SIGPIPE cancels the run like the other signals, so that no server is left running when the
	// reader of the output exits.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM,
		syscall.SIGHUP, syscall.SIGPIPE)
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
	switch name {
	case modeDefault, modeFull, modeQuick:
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
		return regeneratePage(args[0])
	case "drive":
		if len(args) < 2 {
			return errors.New("usage: bench drive DRIVER SPEC [SPEC]")
		}
		return serveAsDriver(ctx, args[0], args[1:])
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
}

func parseOptions(args []string) (options, error) {
	var o options
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&o.only, "only", "", "")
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

// runBenchmark compares Strata with ZooKeeper and etcd. An interrupted run still reports the
// samples that it has collected.
func runBenchmark(ctx context.Context, mode string, args []string) error {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	env, err := readEnvironment()
	if err != nil {
		return err
	}
	run, err := execute(ctx, mode, o, env)
	if run == nil {
		return err
	}
	if o.only != "" || mode == modeQuick {
		return errors.Join(err, report.WritePage(os.Stdout, run))
	}
	return errors.Join(err, writeFile(filepath.Join(env.out, "results.jsonl"), run.Write),
		writePage(run, env.out))
}

// runComparison compares the working tree with a commit, which bench/run has already built.
func runComparison(ctx context.Context, commit string, args []string) error {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	env, err := readEnvironment()
	if err != nil {
		return err
	}
	run, err := execute(ctx, modeCompare, o, env)
	if run == nil {
		return err
	}
	return errors.Join(err, report.WriteComparison(os.Stdout, run, commit))
}

// execute runs the plan of a mode in a temporary directory. The returned run is nil if the plan
// could not start, and partial if it was interrupted.
func execute(ctx context.Context, mode string, o options, env environment) (*report.Run, error) {
	p, err := newPlan(mode, o)
	if err != nil {
		return nil, err
	}
	work, err := os.MkdirTemp(env.work, "run-")
	if err != nil {
		return nil, err
	}
	run := &report.Run{When: time.Now(), Mode: mode, Machine: describeMachine(),
		Commit: env.commit, Peers: env.peers}
	r := &runner{plan: p, env: env, work: work, port: o.port, progress: os.Stderr}
	if err = r.run(ctx); err != nil {
		r.notes = append(r.notes, fmt.Sprintf("The run was interrupted: %v.", err))
	}
	run.Samples, run.Notes, run.Took = r.samples, r.notes, time.Since(r.began)
	if err == nil && slices.ContainsFunc(run.Samples, failed) {
		err = errors.New("the results are incomplete because a workload failed")
	}
	return run, errors.Join(err, os.RemoveAll(work))
}

func failed(s report.Sample) bool { return s.Failed != "" }

// regeneratePage reads the samples in the named file and writes RESULTS.md next to it.
func regeneratePage(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	run, err := report.Read(f)
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	return writePage(run, filepath.Dir(name))
}

func writePage(run *report.Run, dir string) error {
	return writeFile(filepath.Join(dir, "RESULTS.md"), func(w io.Writer) error {
		return report.WritePage(w, run)
	})
}

func writeFile(name string, write func(io.Writer) error) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	if err := errors.Join(write(f), f.Close()); err != nil {
		return err
	}
	fmt.Fprintln(os.Stderr, "wrote", name)
	return nil
}
