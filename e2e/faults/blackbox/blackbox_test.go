//go:build foreign

package blackbox

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

var (
	seedFlag     = flag.Uint64("blackbox.seed", 11, "seed of the first run; 0 picks a random one")
	runsFlag     = flag.Uint64("blackbox.runs", 5, "number of runs, with consecutive seeds")
	parallelFlag = flag.Int("blackbox.parallel", 5, "maximum number of concurrent runs")
	timeFlag     = flag.Duration("blackbox.time", 80*time.Second, "minimum duration of each run")
	recoveryFlag = flag.Duration("blackbox.recovery", time.Minute,
		"time allowed for recovery and cache convergence after faults are healed")
	topologyFlag = flag.String("blackbox.topology", "",
		"direct, agent, relay, auto or mixed (default: chosen by the seed)")
	faultsFlag = flag.String("blackbox.faults", "", "comma-separated faults to use (default: all)")
	sourceFlag = flag.String("blackbox.source", "../../..", "checkout under test")
	binaryFlag = flag.String("blackbox.binary", "",
		"server binary under test (default: built from -blackbox.source)")
	previousFlag = flag.String("blackbox.previous", "",
		"checkout of the previous release, for mixed deployments (default: see .ci/releases)")
	buildsFlag = flag.String("blackbox.builds", "", "directory for reusable builds")
	logsFlag   = flag.String("blackbox.logs", os.TempDir(), "directory for the runs' data and logs")
)

func TestDeploymentsKeepGuaranteesUnderRandomFaults(t *testing.T) {
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	layouts := selectLayouts(t)
	needPrevious := slices.ContainsFunc(layouts, func(l layout) bool { return l.topology == mixed })
	programs := buildPrograms(t, needPrevious)
	// Runs mostly wait, so their concurrency is not tied to GOMAXPROCS as with t.Parallel.
	var runs errgroup.Group
	runs.SetLimit(*parallelFlag)
	for _, l := range layouts {
		runs.Go(func() error {
			if ctx.Err() == nil {
				t.Run(fmt.Sprint(l.topology, "-", l.seed), func(t *testing.T) {
					runSeed(ctx, t, l, programs)
				})
			}
			return ctx.Err()
		})
	}
	if err := runs.Wait(); err != nil {
		t.Error(err)
	}
}

func selectLayouts(t *testing.T) []layout {
	if *runsFlag < 1 || *parallelFlag < 1 || *timeFlag <= 0 {
		t.Fatal("-blackbox.runs, -blackbox.parallel and -blackbox.time must be positive")
	}
	if *topologyFlag != "" && !slices.Contains(topologies, topology(*topologyFlag)) {
		t.Fatalf("unknown topology %q: use one of %v", *topologyFlag, topologies)
	}
	all := slices.Concat(majorFaults, minorFaults)
	for _, name := range selectedFaults() {
		if !slices.ContainsFunc(all, func(f fault) bool { return f.name == name }) {
			t.Fatalf("unknown fault %q: use some of %v", name, all)
		}
	}
	first := *seedFlag
	if first == 0 {
		first = 1000 + rand.Uint64N(1e9)
	}
	var layouts []layout
	for i := range *runsFlag {
		layouts = append(layouts, newLayout(first+i, topology(*topologyFlag)))
	}
	return layouts
}

func selectedFaults() []string {
	return strings.FieldsFunc(*faultsFlag, func(r rune) bool { return r == ',' })
}
