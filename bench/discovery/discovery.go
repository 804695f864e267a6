// Package discovery compares Strata's service discovery with ZooKeeper, etcd and Eureka, and
// measures propagation, crash detection and DNS against their targets.
package discovery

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

	"github.com/strata-coord/strata/bench/discovery/strata"
	"github.com/strata-coord/strata/bench/scenario"
)

// Run runs the scenario with the given command-line arguments, and writes its results to w.
func Run(ctx context.Context, args []string, w io.Writer) error {
	// The scenario starts its helper processes with these internal subcommands.
	if len(args) > 0 {
		switch args[0] {
		case "drive":
			return strata.Drive(ctx, args[1:])
		case "echo":
			return echo(ctx, w)
		case "instance":
			return runInstance(ctx, args[1:], w)
		}
	}
	flags := flag.NewFlagSet("discovery", flag.ContinueOnError)
	only := flags.String("only", "", "comma-separated `parts` to run: compare, agents, crash, dns")
	named := flags.String("system", "", "compare only systems whose name contains `TEXT`")
	port := flags.Int("port", 27000, "the first of twelve ports that servers use")
	p, err := scenario.Parse(args, flags, full, quick)
	if err != nil {
		return err
	}
	work := os.Getenv("STRATA_BENCH_WORK")
	if work == "" {
		return errors.New("this program must be started by bench/run")
	}
	work, err = filepath.Abs(work) // drivers start in other directories
	if err != nil {
		return err
	}
	b := &bench{plan: p, work: work, strata: os.Getenv("STRATA_BIN"), port: *port, system: *named,
		progress: os.Stderr}
	t := &scenario.Table{W: w}
	for _, part := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"compare", func(ctx context.Context) error { return b.compare(ctx, w) }},
		{"agents", func(ctx context.Context) error { return b.agents(ctx, t) }},
		{"crash", func(ctx context.Context) error { return b.crash(ctx, t) }},
		{"dns", func(ctx context.Context) error { return b.dns(ctx, t) }},
	} {
		if *only != "" && !strings.Contains(","+*only+",", ","+part.name+",") {
			continue
		}
		if err := part.run(ctx); err != nil {
			t.Err = errors.Join(t.Err, fmt.Errorf("%s: %w", part.name, err))
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return t.Err
}

// plan sets the size and duration of a run.
type plan struct {
	rounds        int           // each round measures every system
	callers       int           // clients that watch the service
	instances     int           // instances of that service
	warm          time.Duration // the warm-up before each measurement
	time          time.Duration // the length of each measurement
	bulkInstances int           // instances of a bulk registration
	changes       int           // sequential registrations in the agents part
	crashes       int
	queries       int // DNS queries
}

var (
	full = plan{rounds: 3, callers: 100, instances: 100, warm: 3 * time.Second,
		time: 3 * time.Second, bulkInstances: 1024, changes: 1000, crashes: 20, queries: 20_000}
	quick = plan{rounds: 1, callers: 100, instances: 100, warm: 2 * time.Second,
		time: 2 * time.Second, bulkInstances: 1024, changes: 300, crashes: 5, queries: 5000}
)

// bench holds the state of one run.
type bench struct {
	plan
	work     string // the directory of binaries and data
	system   string // only systems whose name contains this text are compared
	strata   string // the server binary
	port     int    // the first port of the servers
	progress io.Writer
	began    time.Time
}

// logf prints a progress line that starts with the elapsed time.
func (b *bench) logf(format string, args ...any) {
	if b.began.IsZero() {
		b.began = time.Now()
	}
	fmt.Fprintf(b.progress, "%4.0f s  %s\n", time.Since(b.began).Seconds(),
		fmt.Sprintf(format, args...))
}

// program returns the path of a binary that bench/run has built.
func (b *bench) program(name string) string { return filepath.Join(b.work, "bin", name) }

// classpath returns the classpath of the Java drivers.
func (b *bench) classpath() string {
	java := filepath.Join(b.work, "java")
	return filepath.Join(java, "classes") + ":" + filepath.Join(java, "lib", "*")
}
