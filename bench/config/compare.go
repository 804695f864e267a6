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

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/discovery/driver/values"

	"github.com/strata-coord/strata/bench/child"
)

const (
	// firstPort is the first of twelve that servers use, and heap what a ZooKeeper may use, MiB.
	firstPort = 27400
	heap      = 1024
)

// compared is a system that is measured beside others.
type compared struct {
	name  string
	kind  cluster.Kind
	drive func(c *cluster.Cluster, plan string) []string // the program that drives it
}

// compare measures Strata, ZooKeeper and etcd in turn, three members each, and writes a table.
func compare(ctx context.Context, small bool, w io.Writer) error {
	work := os.Getenv("STRATA_BENCH_WORK")
	if work == "" {
		return errors.New("this program must be started by bench/run")
	}
	program := func(name string) string { return filepath.Join(work, "bin", name) }
	p, rounds := values.Plan{Programs: 1000, Writes: 100, Versions: 100, Size: 1000}, 3
	if small {
		p, rounds = values.Plan{Programs: 50, Writes: 20, Versions: 20, Size: 1000}, 1
	}
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	self := func(system string, addrs []string, plan string) []string {
		return []string{program("bench"), "config", "drive", system, strings.Join(addrs, ","), plan}
	}
	systems := []compared{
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
	all := make([][]values.Figures, len(systems))
	for round := range rounds {
		for i := range systems {
			s := &systems[i]
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, rounds, s.name)
			f, err := s.measure(ctx, filepath.Join(work, "config"), string(text))
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			all[i] = append(all[i], f)
		}
	}
	return writeTable(w, systems, all, p)
}

func (s *compared) measure(
	ctx context.Context, dir, plan string,
) (f values.Figures, err error) {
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

// quantile is that part of all figures; NaN would be none.
func quantile(all []float64, part float64) float64 {
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[min(len(all)-1, int(part*float64(len(all))))]
}

// writeTable writes the median of all rounds, and how many times as long the others take in the
// same round.
func writeTable(w io.Writer, systems []compared, all [][]values.Figures, p values.Plan) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	head := ""
	for _, s := range systems {
		head += "\t" + s.name
	}
	fmt.Fprintln(t, head)
	for _, row := range []struct {
		name string
		of   func(*values.Figures) float64 // 0: the system has none
		unit float64                       // in nanoseconds
	}{
		{fmt.Sprintf("time for a write to reach %d clients, median, ms", p.Programs),
			func(f *values.Figures) float64 { return quantile(f.Last, 0.5) }, 1e6},
		{"time for a write to reach all clients, p99, ms", func(f *values.Figures) float64 { return quantile(f.Last, 0.99) }, 1e6},
		{"write latency, ms",
			func(f *values.Figures) float64 { return quantile(f.Write, 0.5) }, 1e6},
		{fmt.Sprintf("time to read the last %d versions, ms", p.Versions),
			func(f *values.Figures) float64 { return quantile(f.Versions, 0.5) }, 1e6},
		{"read latency, µs", func(f *values.Figures) float64 { return f.Read }, 1e3},
		{"linearizable read latency, µs",
			func(f *values.Figures) float64 { return f.ReadLatest }, 1e3},
	} {
		line := row.name
		for i := range systems {
			var is, ratios []float64
			for round := range all[i] {
				x, first := row.of(&all[i][round]), row.of(&all[0][round])
				is, ratios = append(is, x/row.unit), append(ratios, x/first)
			}
			switch x := quantile(is, 0.5); {
			case x == 0:
				line += "\tnone"
			case i == 0:
				line += fmt.Sprintf("\t%.3g", x)
			default:
				line += fmt.Sprintf("\t%.3g (%.2g×)", x, quantile(ratios, 0.5))
			}
		}
		fmt.Fprintln(t, line)
	}
	return t.Flush()
}
