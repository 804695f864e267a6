package config

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/discovery/driver/values"
)

const (
	// firstPort is the first of the servers' twelve ports, and heap is ZooKeeper's heap limit in
	// MiB.
	firstPort = 27400
	heap      = 1024
)

// comparedSystem is one system of the comparison.
type comparedSystem struct {
	name  string
	kind  cluster.Kind
	drive func(c *cluster.Cluster, plan string) []string // returns the driver's command line
}

// compare measures Strata, ZooKeeper and etcd in turn, three members each, and writes a table.
func compare(ctx context.Context, useQuickPlan bool, w io.Writer) error {
	wg := os.Getenv("STRATA_BENCH_WORK")
	if wg == "" {
		return errors.New("this program must be started by bench/run")
	}
	program := func(name string) string { return filepath.Join(wg, "bin", name) }
	p, rounds := values.Plan{Clients: 1000, Writes: 100, Versions: 100, Size: 1000}, 3
	if useQuickPlan {
		p, rounds = values.Plan{Clients: 50, Writes: 20, Versions: 20, Size: 1000}, 1
	}
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	self := func(system string, addrs []string, plan string) []string {
		return []string{program("bench"), "config", "drive", system, strings.Join(addrs, ","), plan}
	}
	systems := []comparedSystem{
		{"Strata", cluster.Strata(os.Getenv("STRATA_BIN")),
			func(c *cluster.Cluster, plan string) []string {
				return self("strata", c.Members(), plan)
			}},
		{"ZooKeeper", cluster.ZooKeeper(os.Getenv("STRATA_BENCH_ZOOKEEPER"), heap),
			func(c *cluster.Cluster, plan string) []string {
				return self("zookeeper", c.Servers(), plan)
			}},
		{"etcd", cluster.Etcd(program("etcd")), func(c *cluster.Cluster, plan string) []string {
			return []string{program("etcd"), "values", strings.Join(c.Servers(), ","), plan}
		}},
	}
	all := make([][]values.Results, len(systems))
	for round := range rounds {
		for i := range systems {
			s := &systems[i]
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, rounds, s.name)
			f, err := s.measure(ctx, filepath.Join(wg, "config"), string(text))
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			all[i] = append(all[i], f)
		}
	}
	return writeTable(w, systems, all, p)
}

func (s *comparedSystem) measure(
	ctx context.Context, dir, plan string,
) (f values.Results, err error) {
	c, err := cluster.Start(ctx, s.kind, 3, firstPort, dir)
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	command := s.drive(c, plan)
	driver, err := child.Start(ctx, exec.Command(command[0], command[1:]...))
	if err != nil {
		return f, err
	}
	err = json.NewDecoder(driver.Out).Decode(&f)
	return f, errors.Join(err, driver.Close())
}

// quantile returns the given quantile of the values, or 0 if there are none.
func quantile(all []float64, part float64) float64 {
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[min(len(all)-1, int(part*float64(len(all))))]
}

// writeTable writes the median of all rounds, and each peer's ratio to Strata in the same round.
func writeTable(w io.Writer, systems []comparedSystem, all [][]values.Results, p values.Plan) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	var head strings.Builder
	for _, s := range systems {
		head.WriteString("\t" + s.name)
	}
	fmt.Fprintln(t, head.String())
	for _, row := range []struct {
		name string
		of   func(*values.Results) float64 // returns 0 if the system lacks the feature
		unit float64                       // in nanoseconds
	}{
		{fmt.Sprintf("time for a write to reach %d clients, median, ms", p.Clients),
			func(f *values.Results) float64 { return quantile(f.Last, 0.5) }, 1e6},
		{"time for a write to reach all clients, p99, ms",
			func(f *values.Results) float64 { return quantile(f.Last, 0.99) }, 1e6},
		{"write latency, ms",
			func(f *values.Results) float64 { return quantile(f.Write, 0.5) }, 1e6},
		{fmt.Sprintf("time to read the last %d versions, ms", p.Versions),
			func(f *values.Results) float64 { return quantile(f.Versions, 0.5) }, 1e6},
		{"read latency, µs", func(f *values.Results) float64 { return f.Read }, 1e3},
		{"linearizable read latency, µs",
			func(f *values.Results) float64 { return f.ReadLatest }, 1e3},
	} {
		var line strings.Builder
		line.WriteString(row.name)
		for i := range systems {
			var is, ratios []float64
			for round := range all[i] {
				x, first := row.of(&all[i][round]), row.of(&all[0][round])
				is, ratios = append(is, x/row.unit), append(ratios, x/first)
			}
			switch x := quantile(is, 0.5); {
			case x == 0:
				line.WriteString("\tnone")
			case i == 0:
				line.WriteString(fmt.Sprintf("\t%.3g", x))
			default:
				line.WriteString(fmt.Sprintf("\t%.3g (%.2g×)", x, quantile(ratios, 0.5)))
			}
		}
		fmt.Fprintln(t, line.String())
	}
	return t.Flush()
}
