// Package overload measures how excessive load affects other clients: bulk writes to Strata, and
// bursts of reads or reconnects to Strata, ZooKeeper and etcd under a CPU quota. It also measures
// the cost of idle clients, and the library inside a busy service.
// bench/README.md describes the method.
package overload

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/scenario"
)

// Usage describes the flags of Run.
const Usage = `Flags of overload, which needs root except with -only writes:
  -systems LIST    strata, zookeeper or etcd (default: all three)
  -only LIST       any of writes, fleet, reader, crash and idle (default: all five), and for
                   Strata also upgrade, herd, busy-members and busy-clients
  -quota CORES     each member's CPU quota during a burst, from 0.01 to 1 (default 0.1)
  -check           fail if one of Strata's bursts costs a lock or the quorum, or does not end
  -previous DIR    for upgrade: the previous release's strata, and bench/overload/goclient/driver
                   built against that release
`

const port = 27760 // the first port; each member uses four

const (
	strata, zooKeeper, etcd = "strata", "zookeeper", "etcd"
	// These measurements apply only to Strata.
	writes, upgrade = "writes", "upgrade"
)

var systemTitles = map[string]string{strata: "Strata", zooKeeper: "ZooKeeper", etcd: "etcd"}

// Run runs the scenario with the given command-line arguments, and writes its results to w.
func Run(ctx context.Context, args []string, w io.Writer) error {
	flags := flag.NewFlagSet("overload", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	systems := flags.String("systems", "strata,zookeeper,etcd", "")
	only := flags.String("only", "writes,fleet,reader,crash,idle", "")
	quota := flags.Float64("quota", 0.1, "")
	check := flags.Bool("check", false, "")
	previous := flags.String("previous", "", "")
	p, err := scenario.Parse(args, flags, full, quick)
	if err != nil {
		return err
	}
	p.systems, p.only = strings.Split(*systems, ","), strings.Split(*only, ",")
	p.quota, p.check, p.previous = *quota, *check, *previous
	if err := p.validate(); err != nil {
		return err
	}
	if p.check {
		p.limit *= 3 // a burst must end, but may take longer on a slow machine
	}
	if slices.Contains(p.only, writes) && slices.Contains(p.systems, strata) {
		err = p.runBulkLoads(ctx, w)
	}
	return errors.Join(err, p.runTrials(ctx, w))
}

// plan sets the size and duration of a run.
type plan struct {
	writers int           // bulk ZooKeeper clients; Go workloads use a tenth as many
	probes  int           // clients whose latency is measured
	length  time.Duration // of each bulk load's measurement; the warm-up is a third as long

	keys    int           // the size of the subtree
	fleet   int           // clients that read the subtree once
	callers int           // goroutines of the client that keeps reading it
	herd    int           // idle clients with TLS
	idle    int           // clients whose idle cost is measured
	window  time.Duration // the length of the reader's burst; the idle cost takes half as long
	limit   time.Duration // bounds the other bursts
	settle  time.Duration // the time after a burst in which losses still count

	calls int           // of each kind, whose cost is measured at each instance of the service
	spike time.Duration // the length of a spike in the service's traffic

	// These fields hold the flags.
	systems, only []string
	quota         float64
	check         bool
	previous      string
}

var (
	full = plan{
		writers: 100, probes: 10, length: 10 * time.Second,
		keys: 10_000, fleet: 300, callers: 200, herd: 1500, idle: 1000,
		window: 20 * time.Second, limit: 40 * time.Second, settle: burst.SessionTimeout,
		calls: 500, spike: 40 * time.Second,
	}
	quick = plan{
		writers: 5, probes: 2, length: 300 * time.Millisecond,
		keys: 100, fleet: 6, callers: 4, herd: 30, idle: 20,
		window: time.Second, limit: 20 * time.Second, settle: 500 * time.Millisecond,
		calls: 10, spike: time.Second,
	}
)

func (p *plan) validate() error {
	for _, name := range p.systems {
		if systemTitles[name] == "" {
			return fmt.Errorf("-systems: unknown system %q; want strata, zookeeper or etcd", name)
		}
	}
	for _, name := range p.only {
		known := slices.ContainsFunc(measurements, func(m measurement) bool { return m.name == name })
		if !known && name != writes {
			return fmt.Errorf("-only: unknown measurement %q; see bench/run help", name)
		}
	}
	if slices.Contains(p.only, upgrade) && p.previous == "" {
		return errors.New("-only upgrade needs -previous; see bench/run help")
	}
	if p.quota < 0.01 || p.quota > setupQuota {
		return errors.New("-quota must be between 0.01 and 1")
	}
	return nil
}

// runTrials prints a Markdown row for each selected measurement and system. It continues after a
// trial has failed.
func (p *plan) runTrials(ctx context.Context, w io.Writer) error {
	var errs []error
	var header string
	for _, m := range measurements {
		for _, system := range p.systems {
			if !slices.Contains(p.only, m.name) || !m.appliesTo(system) {
				continue
			}
			t := &trial{plan: p, measurement: m, system: system}
			cells, err := t.run(ctx)
			if err != nil {
				errs = append(errs, fmt.Errorf("measure %s on %s: %w", m.name, system, err))
			}
			if ctx.Err() != nil || errors.Is(err, cluster.ErrNoCgroups) {
				return errors.Join(errs...)
			}
			if cells == nil {
				continue
			}
			if header != m.header {
				header = m.header
				fmt.Fprintf(w, "\n%s\n", header)
			}
			_, err = fmt.Fprintf(w, "| `%s` | %s | %s |\n", m.name, systemTitles[system], strings.Join(cells, " | "))
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// runBulkLoads measures latency under each kind of bulk load.
func (p *plan) runBulkLoads(ctx context.Context, w io.Writer) error {
	return cluster.WithThree(ctx, port, func(c *cluster.Cluster) error {
		t := &scenario.Table{W: w}
		for _, x := range bulkLoads {
			if err := p.measure(ctx, c, &x, t); err != nil {
				return fmt.Errorf("measure with %s: %w\n%s", x.name, err, c.LastLogLines())
			}
		}
		return t.Err
	})
}

// measure prints the latency of ordinary clients under one kind of bulk load.
func (p *plan) measure(ctx context.Context, c *cluster.Cluster, x *bulkLoad, t *scenario.Table) error {
	var rate float64
	done := make(chan error, 1)
	go func() {
		var err error
		rate, err = x.write(ctx, c, p)
		done <- err
	}()
	latencies, err := p.probe(ctx, c)
	if err = errors.Join(err, <-done); err != nil {
		return err
	}
	t.Line("load: "+x.name, rate, 0, "writes/s")
	for i, name := range steps {
		t.Line("  "+name+", median", ms(latencies[i].At(0.5)), 0, "ms")
		t.Line("  "+name+", p99", ms(latencies[i].At(0.99)), 0, "ms")
	}
	return nil
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
