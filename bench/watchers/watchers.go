// Package watchers measures how a change reaches many clients, and what those clients lose when
// servers crash or restart. It compares Strata's agents with ZooKeeper's observers.
// bench/README.md describes the method.
//
// A run consists of parts, each of which measures one system at one size on a new cluster. The
// clients run in helper processes, which keep a ledger of their events. This process writes the
// changes, applies the faults, polls the ledgers, and checks the clients' znodes at the members.
package watchers

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/scenario"
)

// Usage describes the flags of Run.
const Usage = `Flags of watchers, which updates its stored results unless -quick is set:
  -systems LIST    strata (ZooKeeper clients on agents), zookeeper or go (default: all three)
  -clients N       measure only this size (default: 100,000 and 10,000, or 10,000 and 2,000 for go)
  -max-agents N    set this flag of the members for go, if the open file limit is too low
  -cpu-weight N    give each voter a cgroup with N times the default CPU weight (needs root)
  -cpu-quota CORES also limit each of those cgroups
  -runs N          measure each part N times; the tables show the range (default 1)
  -report          only regenerate the tables in bench/README.md from the stored results
`

// These are the measured systems.
const (
	strata    = "strata"    // ZooKeeper clients of Strata's agents
	zooKeeper = "zookeeper" // ZooKeeper clients of ZooKeeper's observers
	goClients = "go"        // Go clients of Strata's members
)

var systems = []string{strata, zooKeeper, goClients}

// part is one system at one size.
type part struct {
	System  string `json:"system"`
	Clients int    `json:"clients"`
}

func (p part) String() string { return fmt.Sprintf("%s-%d", p.System, p.Clients) }

// plan sets the size and duration of a run.
type plan struct {
	parts     []part
	agents    int
	observers int           // ZooKeeper observers
	rounds    int           // measured changes without a fault
	timeout   time.Duration // the clients' session timeout
	port      int           // the first port; each server uses four
	maxAgents int           // the members' --max-agents for Go clients; 0 keeps the default
	cpuWeight int           // the weight of each voter's cgroup; if 0, voters get no cgroups
	cpuQuota  float64       // the limit of those cgroups in cores, or 0
	runs      int           // of each part
	store     bool          // the results replace the stored ones
}

var (
	full = plan{
		parts: []part{
			{strata, 100_000}, {strata, 10_000}, {goClients, 10_000}, {goClients, 2000},
			{zooKeeper, 100_000}, {zooKeeper, 10_000},
		},
		runs:   1,
		agents: 20, observers: 7, rounds: 5, timeout: 30 * time.Second, port: 27200, store: true,
	}
	quick = plan{
		parts:  []part{{strata, 200}, {zooKeeper, 200}, {goClients, 20}},
		runs:   1,
		agents: 3, observers: 1, rounds: 1, timeout: 6 * time.Second, port: 27200,
	}
)

// Run runs the scenario with the given command-line arguments, and writes its results to w and its
// progress to standard error. The description of the machine is stored with the results.
func Run(ctx context.Context, args []string, machine string, w io.Writer) error {
	flags := flag.NewFlagSet("watchers", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	names := flags.String("systems", strings.Join(systems, ","), "")
	clients := flags.Int("clients", 0, "")
	maxAgents := flags.Int("max-agents", 0, "")
	cpuQuota := flags.Float64("cpu-quota", 0, "")
	cpuWeight := flags.Int("cpu-weight", 0, "")
	runs := flags.Int("runs", 1, "")
	reportOnly := flags.Bool("report", false, "")
	p, err := scenario.Parse(args, flags, full, quick)
	if err != nil {
		return err
	}
	if *clients < 0 || *maxAgents < 0 {
		return errors.New("-clients and -max-agents must not be negative")
	}
	if *cpuWeight < 0 || *cpuWeight > cluster.MaxCPUWeight {
		return fmt.Errorf("-cpu-weight must be between 0 and %d", cluster.MaxCPUWeight)
	}
	if *runs < 1 {
		return errors.New("-runs must be at least 1")
	}
	if *cpuQuota < 0 || *cpuQuota > 0 && *cpuWeight == 0 {
		return errors.New("-cpu-quota must not be negative, and needs -cpu-weight")
	}
	p.maxAgents, p.cpuWeight, p.cpuQuota, p.runs = *maxAgents, *cpuWeight, *cpuQuota, *runs
	if p.parts, err = selectParts(p.parts, strings.Split(*names, ","), *clients); err != nil {
		return err
	}
	r := &runner{plan: p, machine: machine, progress: os.Stderr, began: time.Now(),
		work: cmp.Or(os.Getenv("STRATA_BENCH_WORK"), os.TempDir())}
	if p.store {
		if r.out = os.Getenv("STRATA_BENCH_OUT"); r.out == "" {
			return errors.New("this program must be started by bench/run")
		}
	}
	if *reportOnly {
		return updateReadme(r.out)
	}
	results, err := r.run(ctx)
	_, writeErr := io.WriteString(w, tables(results))
	return errors.Join(err, writeErr, writeTargets(w, results))
}

// writeTargets compares the delivery times of Strata's agents with their targets.
func writeTargets(w io.Writer, results []result) error {
	t := &scenario.Table{W: w}
	for _, r := range results {
		if r.System != strata {
			continue
		}
		t.Line(fmt.Sprintf("time for %d clients on %d agents to read a change", r.Clients,
			r.Servers), r.Delivery, 2, "s")
		for _, peer := range results {
			if peer.part == (part{zooKeeper, r.Clients}) && peer.Run == r.Run {
				t.Line("  relative to ZooKeeper's time", r.Delivery/peer.Delivery, 0.2, "")
			}
		}
	}
	return t.Err
}

// selectParts returns the parts of the named systems. Unless clients is 0, it replaces their sizes.
func selectParts(all []part, names []string, clients int) ([]part, error) {
	for _, name := range names {
		if !slices.Contains(systems, name) {
			return nil, fmt.Errorf("-systems: unknown system %q; want %s", name,
				strings.Join(systems, ", "))
		}
	}
	var selected []part
	for _, p := range all {
		p.Clients = cmp.Or(clients, p.Clients)
		if slices.Contains(names, p.System) && !slices.Contains(selected, p) {
			selected = append(selected, p)
		}
	}
	return selected, nil
}
