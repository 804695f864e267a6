package overload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/overload/goclient"
)

const (
	members = 3
	// setupQuota is each member's quota before a burst; see Cluster.SetCPUQuota.
	setupQuota = 1
	// These weights keep the clients from starving the members, and other processes from starving
	// the clients. Each group of clients has its own cgroup, so a burst cannot starve the holders.
	memberWeight, clientWeight = 20, 5

	zooKeeperHeap = 1024   // MiB
	maxAgents     = 10_000 // the default depends on the open file limit
	maxOpening    = 32     // the clients of a group that start concurrently, except in a burst
	startLimit    = 90 * time.Second
	pollPeriod    = 250 * time.Millisecond
)

// OpenClient is the burst.Opener of the benchmark's own binary.
func OpenClient(ctx context.Context, spec burst.Spec, i int, report func(error)) (burst.Client, error) {
	if spec.Go {
		return goclient.Open(ctx, spec, i, report)
	}
	return openZKClient(ctx, spec, i)
}

// trial is one measurement of one system, on a new cluster.
type trial struct {
	*plan
	measurement
	system string

	cluster *cluster.Cluster
	binary  string // Strata's server
	driver  string // the program that runs the system's clients
	tlsDir  string // the clients' certificates, if the measurement uses TLS
	groups  []*group

	leader       int           // before the burst
	quorumLosses int           // the number that the members had logged before the burst
	restarted    [members]bool // the members that the burst has stopped
	violations   []error       // these fail the run only with -check
}

// group is a helper process with clients of one role.
type group struct {
	burst.Spec
	burst.Status // as of the latest poll
	driver       string
	cgroup       *cluster.Cgroup
	process      *child.Process // nil unless the group is running
}

// run returns the measurement's cells in its table, even if -check fails the trial.
func (t *trial) run(ctx context.Context) (cells []string, err error) {
	work := cmp.Or(os.Getenv("STRATA_BENCH_WORK"), os.TempDir())
	dir, err := os.MkdirTemp(work, "strata-overload-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := t.startCluster(ctx, dir); err != nil {
		return nil, err
	}
	cells, err = t.perform(t, ctx)
	if t.check && t.system == strata {
		err = errors.Join(err, errors.Join(t.violations...))
	}
	if err != nil {
		logs := filepath.Join(work, "overload-logs", t.system+"-"+t.name)
		err = errors.Join(err, fmt.Errorf("the members' logs are in %s", logs), t.cluster.SaveLogs(logs))
	}
	for _, g := range t.groups {
		g.stop()
		err = errors.Join(err, g.cgroup.Remove())
	}
	return cells, errors.Join(err, t.cluster.Stop())
}

func (t *trial) startCluster(ctx context.Context, dir string) (err error) {
	if t.binary, err = cluster.Binary(ctx, dir); err != nil {
		return err
	}
	if t.driver, err = os.Executable(); err != nil {
		return err
	}
	kind := cluster.Strata(t.binary)
	switch {
	case t.system == zooKeeper:
		kind = cluster.ZooKeeper(os.Getenv("STRATA_BENCH_ZOOKEEPER"), zooKeeperHeap)
	case t.system == etcd:
		t.driver = os.Getenv("STRATA_BENCH_ETCD")
		kind = cluster.Etcd(t.driver)
	case t.name == upgrade:
		kind = cluster.Strata(filepath.Join(t.previous, "strata"))
	}
	if t.instances > 0 {
		kind = cluster.Service(t.driver, members)
	}
	size := max(members, t.instances)
	kind = kind.WithMaxAgents(maxAgents).WithCPU(size, cluster.CPU{Weight: memberWeight, Quota: setupQuota})
	if t.tls {
		certs, err := cluster.NewCertificates(ctx, t.binary, dir, members)
		if err != nil {
			return err
		}
		kind, t.tlsDir = kind.WithTLS(certs), certs.AgentDir()
	}
	t.cluster, err = cluster.Start(ctx, kind, size, port, filepath.Join(dir, "cluster"))
	return err
}

// newGroup describes n of the system's own clients, which are Go clients for Strata.
func (t *trial) newGroup(role burst.Role, n int) *group {
	g := &group{driver: t.driver, Role: role, Clients: n, Opening: maxOpening,
		Callers: 1, Keys: t.keys, Servers: t.cluster.Servers(), TLSDir: t.tlsDir}
	if t.system == strata {
		g.Go, g.Servers = true, t.cluster.Members()
	}
	return g
}

// launch starts a group's process, without waiting for its clients.
func (t *trial) launch(ctx context.Context, g *group) error {
	spec, err := json.Marshal(g.Spec)
	if err != nil {
		return err
	}
	if g.cgroup, err = cluster.NewCgroup(cluster.CPU{Weight: clientWeight}); err != nil {
		return err
	}
	t.groups = append(t.groups, g)
	cmd := exec.Command(g.driver, burst.Command, string(spec))
	g.cgroup.Wrap(cmd)
	g.process, err = child.Start(ctx, cmd)
	return err
}

// start launches the groups one after the other, and waits until their clients have started.
func (t *trial) start(ctx context.Context, groups ...*group) error {
	for _, g := range groups {
		if err := t.launch(ctx, g); err != nil {
			return err
		}
		if err := t.poll(ctx, startLimit, g.allStarted); err != nil {
			return err
		}
		if !g.allStarted() {
			return fmt.Errorf("only %d of %d clients with the role %s started within %v (last error %q)",
				g.Started, g.Clients, g.Role, startLimit, g.LastError)
		}
	}
	return nil
}

// poll refreshes the status of all running groups until done returns true or the limit has passed.
// Reaching the limit is not an error. With -check, poll also returns once a Go holder has lost its
// lock, which decides the result.
func (t *trial) poll(ctx context.Context, limit time.Duration, done func() bool) error {
	for deadline := time.Now().Add(limit); ; {
		if err := burst.Sleep(ctx, pollPeriod); err != nil {
			return err
		}
		for _, g := range t.groups {
			if err := g.refresh(); err != nil {
				return fmt.Errorf("query the clients with the role %s: %w", g.Role, err)
			}
		}
		failed := t.check && slices.ContainsFunc(t.groups, func(g *group) bool {
			return g.Go && g.Role == burst.Write && len(g.Lost) > 0
		})
		if done() || failed || time.Now().After(deadline) {
			return nil
		}
	}
}

// observe polls the groups for d.
func (t *trial) observe(ctx context.Context, d time.Duration) error {
	return t.poll(ctx, d, func() bool { return false })
}

func (t *trial) violatef(format string, args ...any) {
	t.violations = append(t.violations, fmt.Errorf(format, args...))
}

func (g *group) allStarted() bool { return g.Started == g.Clients }

func (g *group) refresh() error {
	if g.process == nil {
		return nil
	}
	line, err := g.process.Request("status")
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(line), &g.Status)
}

// stop kills the clients, without closing their sessions.
func (g *group) stop() {
	if g.process != nil {
		g.process.Kill()
		g.process = nil
	}
}
