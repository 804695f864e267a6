// Package index measures an application that keeps a map of many keys current with data.Watch, at a
// member and at an agent, beside etcd's list and watch.
package index

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/discovery/driver/keyindex"
	"github.com/strata-coord/strata/bench/scenario"
)

// firstPort is the first of the servers' twelve ports.
const firstPort = 27500

// plan sets the size of a run.
type plan struct {
	keyindex.Plan
	rounds int
}

var (
	full  = plan{keyindex.Plan{Servers: 3, Keys: 100_000, Size: 100, Writes: 300}, 3}
	quick = plan{keyindex.Plan{Servers: 3, Keys: 2000, Size: 100, Writes: 20}, 1}
)

// system is one column of the results.
type system struct {
	name  string
	kind  cluster.Kind
	drive func(c *cluster.Cluster, dir, plan string) *exec.Cmd
}

// sample holds the results of one round of one system.
type sample struct {
	keyindex.Results
	wasLeader []bool // for each of the Crashes
}

// Run runs the scenario with the given command-line arguments, and writes its results to w.
func Run(ctx context.Context, args []string, w io.Writer) error {
	if len(args) == 5 && args[0] == "drive" { // the internal subcommand of a driver process
		return drive(ctx, args[1], args[2], args[3], args[4], w)
	}
	p, err := scenario.Parse(args, nil, full, quick)
	if err != nil {
		return err
	}
	work := os.Getenv("STRATA_BENCH_WORK")
	if work == "" {
		return errors.New("this program must be started by bench/run")
	}
	systems := listSystems(filepath.Join(work, "bin"))
	samples := make([][]sample, len(systems))
	for round := range p.rounds {
		for i, s := range systems {
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, p.rounds, s.name)
			x, err := s.measure(ctx, filepath.Join(work, "index"), p.Plan)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			samples[i] = append(samples[i], x)
		}
	}
	return writeTable(w, systems, samples, p.Keys)
}

// listSystems returns the systems to compare, with etcd last. bin is the directory of the binaries.
func listSystems(bin string) []system {
	strata := func(name, watched string, atMember bool) system {
		return system{name, cluster.Strata(os.Getenv("STRATA_BIN")),
			func(c *cluster.Cluster, dir, plan string) *exec.Cmd {
				replicaDir := ""
				if atMember {
					replicaDir = filepath.Join(dir, "watcher")
				}
				return exec.Command(filepath.Join(bin, "bench"), "index", "drive", watched, replicaDir,
					strings.Join(c.Members(), ","), plan)
			}}
	}
	etcd := filepath.Join(bin, "etcd")
	return []system{
		strata("member", "/app", true),
		strata("agent, strong", "/app", false),
		strata("agent, cached", "/config/app", false),
		{"etcd", cluster.Etcd(etcd), func(c *cluster.Cluster, _, plan string) *exec.Cmd {
			return exec.Command(etcd, "index", strings.Join(c.Servers(), ","), plan)
		}},
	}
}

// measure starts a new cluster, and runs the driver against it.
func (s *system) measure(ctx context.Context, dir string, p keyindex.Plan) (x sample, err error) {
	plan, err := json.Marshal(p)
	if err != nil {
		return x, err
	}
	c, err := cluster.Start(ctx, s.kind, p.Servers, firstPort, dir)
	if err != nil {
		return x, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	driver, err := child.Start(ctx, s.drive(c, dir, string(plan)))
	if err != nil {
		return x, err
	}
	defer driver.Kill()
	line, err := driver.ReadLine()
	for err == nil && !strings.HasPrefix(line, "{") {
		if err = x.execute(ctx, c, line); err == nil {
			line, err = driver.Request("done")
		}
	}
	if err != nil {
		return x, err
	}
	err = json.Unmarshal([]byte(line), &x.Results)
	return x, err
}

// execute crashes or restarts a server, as the driver has requested.
func (x *sample) execute(ctx context.Context, c *cluster.Cluster, request string) error {
	var command string
	var server int
	if _, err := fmt.Sscan(request, &command, &server); err != nil {
		return fmt.Errorf("parse the driver's request %q: %w", request, err)
	}
	if command == "crash" {
		leader, err := c.Leader(ctx)
		c.Kill(server)
		x.wasLeader = append(x.wasLeader, server == leader)
		return err
	}
	if err := c.Restart(server); err != nil {
		return err
	}
	return c.Wait(ctx)
}
