// Package interfaces measures each feature through each interface, at two sizes, beside etcd and
// Consul. Package feature defines the rows. This package runs the servers, implements the clients of
// Strata and Consul, and writes bench/INTERFACES.md.
package interfaces

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/discovery/driver/feature"
	"github.com/strata-coord/strata/bench/scenario"
)

// Usage describes the scenario's flags.
const Usage = `Flags of interfaces:
  -only TEXT       measure only the rows whose name contains TEXT, such as http or lock; separate
                   alternatives with commas
  -systems LIST    measure only these of strata, etcd and consul
  -quick           take one brief sample of each row, at its small size
Only a run without these flags writes INTERFACES.md. The others print their tables.
`

const (
	// Each system has portsPerSystem ports: twelve for its cluster, and four for a lone member.
	firstPort      = 27700
	portsPerSystem = 16
	servers        = 3
	// driverLimit bounds the measurement of one row, at one size, against one system.
	driverLimit = 90 * time.Second
)

var systemNames = []string{feature.Strata, feature.Etcd, feature.Consul}

// system is one of the compared systems.
type system struct {
	name            string
	kind            cluster.Kind
	driver, program string // the binaries that call feature.Run, and that run commands
	port            int
	dir             string
	cluster         *cluster.Cluster // nil until a row needs it
}

// Run runs the scenario with the given command-line arguments. machine describes the hardware.
func Run(ctx context.Context, args []string, machine string, w io.Writer) (err error) {
	flags := flag.NewFlagSet("interfaces", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	only := flags.String("only", "", "")
	names := flags.String("systems", strings.Join(systemNames, ","), "")
	quick, err := scenario.Parse(args, flags, false, true)
	if err != nil {
		return err
	}
	rows, err := selectRows(*only)
	if err != nil {
		return err
	}
	systems, err := selectSystems(*names)
	if err != nil {
		return err
	}
	defer func() {
		for _, s := range systems {
			err = errors.Join(err, s.stop(), os.RemoveAll(s.dir))
		}
	}()

	began := time.Now()
	var lines []line
	for _, row := range rows {
		measured, err := measureRow(ctx, row, systems, quick)
		if err != nil {
			return fmt.Errorf("%s: %w", row.ID(), err)
		}
		lines = append(lines, measured...)
	}

	if len(args) > 0 {
		_, err = io.WriteString(w, formatResults(lines, nil))
	} else {
		origin := fmt.Sprintf("Measured on %s at commit %s, against %s, on %s. The run took %.0f s.",
			began.UTC().Format(time.DateOnly), os.Getenv("STRATA_BENCH_COMMIT"),
			os.Getenv("STRATA_BENCH_PEERS"), machine, time.Since(began).Seconds())
		file := filepath.Join(os.Getenv("STRATA_BENCH_OUT"), pageName)
		fmt.Fprintln(os.Stderr, "writing", file)
		err = os.WriteFile(file, []byte(formatPage(origin, lines)), 0o644)
	}
	if n := len(failures(lines)); n > 0 {
		err = errors.Join(err, fmt.Errorf("%d measurements have failed", n))
	}
	return err
}

func selectRows(only string) ([]feature.Row, error) {
	selected := make(map[string]bool)
	for text := range strings.SplitSeq(only, ",") {
		matched := false
		for _, row := range feature.Rows {
			if strings.Contains(row.ID(), text) {
				selected[row.ID()] = true
				matched = true
			}
		}
		if !matched {
			return nil, fmt.Errorf("-only: no row's name contains %q; see bench/%s", text, pageName)
		}
	}
	unselected := func(row feature.Row) bool { return !selected[row.ID()] }
	return slices.DeleteFunc(slices.Clone(feature.Rows), unselected), nil
}

func selectSystems(list string) ([]*system, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(systemNames, name) {
			return nil, fmt.Errorf("-systems: unknown system %q; choose from %s", name,
				strings.Join(systemNames, ", "))
		}
	}
	work := os.Getenv("STRATA_BENCH_WORK")
	if work == "" {
		return nil, errors.New("this program must be started by bench/run")
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}

	strata, consul := os.Getenv("STRATA_BIN"), os.Getenv("STRATA_BENCH_CONSUL")
	etcd, etcdctl := filepath.Join(work, "bin", "etcd"), filepath.Join(work, "bin", "etcdctl")
	systems := []*system{
		{name: feature.Strata, kind: cluster.Strata(strata).WithAdmin().WithDNS(), driver: self, program: strata},
		{name: feature.Etcd, kind: cluster.Etcd(etcd), driver: etcd, program: etcdctl},
		{name: feature.Consul, kind: cluster.Consul(consul), driver: self, program: consul},
	}
	for i, s := range systems {
		s.port = firstPort + i*portsPerSystem
		s.dir = filepath.Join(work, "interfaces", s.name)
	}
	return slices.DeleteFunc(systems, func(s *system) bool { return !slices.Contains(names, s.name) }), nil
}

// measureRow lets the systems take turns at each size, so that a ratio compares results that are
// seconds apart. A failed measurement is a result, whereas an error ends the run.
func measureRow(ctx context.Context, row feature.Row, systems []*system, quick bool) (lines []line, _ error) {
	systems = slices.DeleteFunc(slices.Clone(systems), func(s *system) bool {
		return !slices.Contains(row.Systems, s.name)
	})
	if len(systems) == 0 {
		return nil, nil
	}
	sizes := row.Sizes()
	if quick {
		sizes = sizes[:1]
	}

	for _, size := range sizes {
		var starts errgroup.Group
		for _, s := range systems {
			starts.Go(func() error { return s.prepare(ctx, row) })
		}
		if err := starts.Wait(); err != nil {
			return nil, err
		}

		l := line{row: row, size: size, cells: make(map[string]cell)}
		for _, s := range systems {
			began := time.Now()
			var c cell
			c.Result, c.err = s.measure(ctx, row, size, quick)
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			l.cells[s.name] = c
			fmt.Fprintf(os.Stderr, "%-20s %6d %-6s %4.1f s  %s\n", row.ID(), size, s.name,
				time.Since(began).Seconds(), c.progress())

			// A failed driver may have left sessions, or broken the cluster.
			if c.err != nil || row.Has(feature.Residue) && size == sizes[len(sizes)-1] {
				if err := s.stop(); err != nil {
					return nil, err
				}
			}
		}
		lines = append(lines, l)
	}
	return lines, nil
}

// prepare starts the system's cluster if the row needs it.
func (s *system) prepare(ctx context.Context, row feature.Row) (err error) {
	if s.cluster == nil && !row.Lone() {
		s.cluster, err = cluster.Start(ctx, s.kind, servers, s.port, filepath.Join(s.dir, "cluster"))
	}
	return err
}

func (s *system) stop() error {
	c := s.cluster
	if c == nil {
		return nil
	}
	s.cluster = nil
	return c.Stop()
}

// measure runs a new driver process, so that no client's state affects another row.
func (s *system) measure(ctx context.Context, row feature.Row, size int, quick bool) (r feature.Result, _ error) {
	spec := feature.Spec{
		System: s.name, Row: row.ID(), Size: size, Quick: quick, Program: s.program,
		Dir: filepath.Join(s.dir, "driver"),
	}
	if err := s.locate(ctx, row, &spec); err != nil {
		return r, err
	}
	encoded, err := json.Marshal(spec)
	if err != nil {
		return r, err
	}

	ctx, cancel := context.WithTimeout(ctx, driverLimit)
	defer cancel()
	driver, err := child.Start(ctx, exec.Command(s.driver, feature.Command, string(encoded)))
	if err != nil {
		return r, err
	}
	defer driver.Kill()
	output, err := driver.ReadLine()
	if ctx.Err() != nil {
		return r, fmt.Errorf("no result within %s", driverLimit)
	} else if err != nil {
		return r, err
	}
	err = json.Unmarshal([]byte(output), &r)
	return r, err
}

// locate empties spec.Dir, and points spec at a follower or at a lone member.
func (s *system) locate(ctx context.Context, row feature.Row, spec *feature.Spec) (err error) {
	if err := errors.Join(os.RemoveAll(spec.Dir), os.MkdirAll(spec.Dir, 0o755)); err != nil {
		return err
	}
	var addrs cluster.Addrs
	if row.Lone() {
		spec.Serve, addrs, err = cluster.Lone(s.kind, s.port+portsPerSystem-4, spec.Dir)
	} else {
		var leader int
		leader, err = s.cluster.Leader(ctx)
		addrs = s.cluster.Addrs((leader + 1) % servers)
		spec.PIDs = s.cluster.PIDs()
	}

	spec.Go, spec.HTTP, spec.DNS = addrs.Clients, addrs.Clients, addrs.DNS
	if s.name == feature.Strata {
		spec.Go, spec.HTTP = addrs.Peers, addrs.Admin
	}
	return err
}
