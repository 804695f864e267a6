package watchers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
)

const (
	// heap is the heap limit of one ZooKeeper server in MiB.
	heap = 768
	jar  = "/usr/share/java/zookeeper.jar" // from Debian's package
)

// runner runs the parts of a plan, one after the other.
type runner struct {
	plan
	machine  string
	work     string // the parent of the data and log directories
	out      string // the directory bench; if empty, results are not stored
	progress io.Writer
	began    time.Time
}

func (r *runner) logf(p part, format string, args ...any) {
	fmt.Fprintf(r.progress, "%6.1fs %v: %s\n", time.Since(r.began).Seconds(), p,
		fmt.Sprintf(format, args...))
}

// run returns the results of all parts that produced any, and the errors of those that failed.
func (r *runner) run(ctx context.Context) (results []result, err error) {
	if err := os.MkdirAll(r.work, 0o755); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(r.work, "strata-watchers-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	binary, err := cluster.Binary(ctx, dir)
	if err != nil {
		return nil, err
	}
	// Measure the capacity once, because the kernel frees the memory of a part only gradually.
	available, err := machineCapacity()
	if err != nil {
		return nil, err
	}
	var errs []error
	finished := make(map[part]int) // the runs that have a result
	for _, p := range slices.Repeat(r.parts, r.runs) {
		if ctx.Err() != nil {
			break
		}
		if _, err := os.Stat(jar); p.System == zooKeeper && err != nil {
			r.logf(p, "skipped: install Debian's zookeeper package")
			continue
		}
		m := &measurement{runner: r, capacity: available, result: result{part: p, Run: finished[p]}}
		if err := m.run(ctx, binary, dir, faultsOf(p.System)); err != nil {
			r.logf(p, "failed: %v", err)
			errs = append(errs, fmt.Errorf("%v: %w", p, err))
		}
		if m.result.Delivery > 0 {
			results = append(results, m.result)
			finished[p]++
		}
	}
	return results, errors.Join(append(errs, context.Cause(ctx))...)
}

// clientServers returns the number of a system's agents or observers.
func (p *plan) clientServers(system string) int {
	switch system {
	case strata:
		return p.agents
	case zooKeeper:
		return p.observers
	}
	return 0
}

// save stores a result, which may be incomplete, and regenerates the tables.
func (r *runner) save(res result) error {
	if r.out == "" {
		return nil
	}
	if err := storeResult(r.out, res); err != nil {
		return err
	}
	return updateReadme(r.out)
}

// saveLogs keeps the logs of a run's servers.
func (r *runner) saveLogs(res *result, c *cluster.Cluster) error {
	dir := filepath.Join(r.work, "watchers-logs", res.String(), strconv.Itoa(res.Run))
	r.logf(res.part, "saving the servers' logs in %s", dir)
	return c.SaveLogs(dir)
}
