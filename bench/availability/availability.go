// Package availability measures how well Strata, ZooKeeper and etcd keep serving under faults. A
// trial applies one row of the fault table to a new cluster of one system. docs/benchmarks.md
// describes the method.
package availability

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// Usage describes the flags of Run.
const Usage = `Flags of availability, which needs root and always updates its stored results:
  -only TEXT       run only the rows whose name contains TEXT; separate alternatives with commas
  -systems LIST    systems to measure (default strata,zookeeper,etcd)
  -strata FILE     measure this binary instead of building the working tree
  -parallel N      number of rows that run concurrently (default 4)
  -out DIR         directory for AVAILABILITY.md and availability/*.jsonl (default bench/)
  -data DIR        parent of the members' data directories (default /dev/shm)
  -report          only regenerate the page from the stored results
`

// maxSetups limits the clusters that a row starts if the leader changes before the fault.
const maxSetups = 3

// runner runs trials and stores their results.
type runner struct {
	out, data, logs string // directories
	machine         string
	parallel        int
	progress        io.Writer
	header          string // the table header that progress received last

	starting sync.Mutex // starts one cluster at a time, to leave CPU time for running trials
	storing  sync.Mutex // guards the results files, progress and header
}

// Run runs the benchmark with the given command-line arguments, and prints each result to w. The
// description of the machine is stored with the results.
func Run(ctx context.Context, args []string, machine string, w io.Writer) error {
	work := os.Getenv("STRATA_BENCH_WORK")
	r := &runner{logs: filepath.Join(work, "availability"), machine: machine, progress: w}
	flags := flag.NewFlagSet("availability", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	only := flags.String("only", "", "")
	names := flags.String("systems", strings.Join(systemNames, ","), "")
	binary := flags.String("strata", os.Getenv(process.BinaryEnv), "")
	reportOnly := flags.Bool("report", false, "")
	flags.IntVar(&r.parallel, "parallel", 4, "")
	flags.StringVar(&r.out, "out", os.Getenv("STRATA_BENCH_OUT"), "")
	flags.StringVar(&r.data, "data", "/dev/shm", "")
	switch err := flags.Parse(args); {
	case err != nil:
		return fmt.Errorf("%w; see bench/run help", err)
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; see bench/run help", flags.Arg(0))
	case r.parallel < 1:
		return errors.New("-parallel must be at least 1")
	case *reportOnly:
		return writePage(r.out, w)
	case work == "":
		return errors.New("this program must be started by bench/run")
	}
	rows, err := selectFaults(*only)
	if err != nil {
		return err
	}
	var systems []system
	for name := range strings.SplitSeq(*names, ",") {
		s, err := findSystem(ctx, name, *binary)
		if err != nil {
			return err
		}
		systems = append(systems, s)
	}
	if err := checkMachine(r.data); err != nil {
		return err
	}
	for _, s := range systems {
		err = errors.Join(err, r.runRows(ctx, s, rows))
	}
	return errors.Join(err, context.Cause(ctx), writePage(r.out, w))
}

// selectFaults returns the rows whose name contains one of the comma-separated patterns.
func selectFaults(only string) ([]fault, error) {
	selected := make(map[string]bool)
	for pattern := range strings.SplitSeq(only, ",") {
		found := false
		for _, f := range faults {
			if strings.Contains(f.name, pattern) {
				selected[f.name], found = true, true
			}
		}
		if !found {
			return nil, fmt.Errorf("no row's name contains %q; bench/%s lists the rows", pattern, pageName)
		}
	}
	return slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !selected[f.name] }), nil
}

func (r *runner) runRows(ctx context.Context, s system, rows []fault) error {
	var group errgroup.Group
	group.SetLimit(r.parallel)
	errs := make([]error, len(rows))
	for i, f := range rows {
		if f.appliesTo(s.kind.Name) {
			group.Go(func() error {
				errs[i] = r.runRow(ctx, s, f)
				return nil
			})
		}
	}
	_ = group.Wait() // errs has every error, not only the first
	return errors.Join(errs...)
}

// runRow stores even a failed trial, so that an earlier result cannot hide the failure.
func (r *runner) runRow(ctx context.Context, s system, f fault) error {
	m, err := r.runTrial(ctx, s, f)
	for setups := 1; errors.Is(err, errLeaderMoved) && setups < maxSetups; setups++ {
		slog.Warn("starting a new cluster", "system", s.kind.Name, "row", f.name, "reason", err)
		m, err = r.runTrial(ctx, s, f)
	}
	if ctx.Err() != nil {
		return nil // Run reports the interruption.
	}
	if err != nil {
		err = fmt.Errorf("measure %s on %s (logs are in %s): %w", f.name, s.kind.Name, r.logs, err)
	}
	row := result{
		Fault: f.name, measurement: m, Failed: err != nil, Version: s.version,
		Date: time.Now().UTC().Format(time.DateOnly), Machine: r.machine, Parallel: r.parallel,
	}
	r.storing.Lock()
	defer r.storing.Unlock()
	header, format := tableFormat(f.deploy)
	if header != r.header {
		r.header = header
		fmt.Fprint(r.progress, header)
	}
	fmt.Fprint(r.progress, format(s.kind.Name, row))
	return errors.Join(err, storeResult(r.out, s.kind.Name, row))
}
