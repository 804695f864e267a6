package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/report"
)

// stepTimeout is how much longer than its estimate a step may take.
const stepTimeout = 90 * time.Second

// goClient names the driver that connects to a Strata cluster with agent.Open.
const goClient = "go-client"

var (
	errTimeout  = errors.New("workload timed out")
	errNoResult = errors.New("driver returned no result")
)

// runner executes a plan and collects its samples. It is not safe for concurrent use.
type runner struct {
	plan     plan
	env      environment
	work     string // the temporary directory of this run
	port     int
	progress io.Writer
	// checkpoint, if not nil, saves the samples after each step.
	checkpoint func() error

	began   time.Time
	samples []report.Sample
	notes   []string
	rates   map[string]float64 // the most recent throughput of each workload
}

// run executes the plan. A workload that fails is recorded as a failed sample and does not stop the
// run. run returns an error if ctx is canceled or a data directory cannot be removed.
func (r *runner) run(ctx context.Context) error {
	r.began = time.Now()
	r.logf("estimated duration: %v", r.plan.estimate().Round(time.Second))
	for round := 1; round <= r.plan.rounds; round++ {
		for _, g := range r.plan.groups {
			if g.once && round > 1 {
				continue
			}
			if r.plan.limit > 0 && time.Since(r.began)+g.estimateRound() > r.plan.limit {
				note := fmt.Sprintf("Round %d of the group %q was skipped to meet the time limit.",
					round, g.name)
				r.notes = append(r.notes, note)
				r.logf("%s", note)
				continue
			}
			for _, system := range g.order(round) {
				r.logf("round %d of %d, %s: %s", round, r.plan.rounds, g.name, system)
				runGroup := r.runOnCluster
				if runsInDriver(system) {
					runGroup = r.runInDriver
				}
				r.rates = make(map[string]float64)
				if err := errors.Join(runGroup(ctx, g, system, round), ctx.Err()); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// logf prints a progress line that starts with the elapsed time.
func (r *runner) logf(format string, args ...any) {
	s := int(time.Since(r.began).Seconds())
	fmt.Fprintf(r.progress, "%2d:%02d  %s\n", s/60, s%60, fmt.Sprintf(format, args...))
}

// deployment is a running cluster with the addresses that its clients use.
type deployment struct {
	*cluster.Cluster
	system   string
	servers  []string // the agents if there are any, otherwise the members
	pids     []int    // the processes of servers at startup
	follower int      // the member that populate has stopped
	ca       string   // the CA certificate file, if clients use TLS
}

// deploy starts the cluster that a group needs.
func (r *runner) deploy(ctx context.Context, g group, system string) (*deployment, error) {
	var kind cluster.Kind
	switch system {
	case report.ZooKeeper:
		kind = cluster.ZooKeeper(r.env.jar, zookeeperHeapMiB())
	case report.Etcd:
		kind = cluster.Etcd(r.env.etcd)
	case report.Baseline:
		kind = cluster.StrataWithAgents(r.env.baseline, g.members)
	default:
		kind = cluster.StrataWithAgents(r.env.strata, g.members)
	}
	d := &deployment{system: system}
	if g.tls {
		certs, err := cluster.NewCertificates(ctx, r.env.strata, r.work, g.members)
		if err != nil {
			return nil, err
		}
		kind, d.ca = kind.WithTLS(certs), certs.CA()
	}
	kind = kind.WithRoundTrip(g.roundTrip)
	c, err := cluster.Start(ctx, kind, g.members+g.agents, r.port, filepath.Join(r.work, "data"))
	if err != nil {
		return nil, err
	}
	d.Cluster, d.servers, d.pids = c, c.Servers(), c.PIDs()
	if g.agents > 0 {
		d.servers, d.pids = d.servers[g.members:], d.pids[g.members:]
		return d, nil
	}
	// List the leader last, so that a single client uses a follower in every system.
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	d.servers = append(c.Survivors(leader), d.servers[leader])
	return d, nil
}

// runOnCluster runs one round of a group on a new cluster.
func (r *runner) runOnCluster(ctx context.Context, g group, system string, round int) (err error) {
	steps := g.steps(system)
	d, err := r.deploy(ctx, g, system)
	if err != nil {
		r.recordFailures(ctx, steps, system, round, err)
		return nil
	}
	earlier := len(r.samples)
	defer func() {
		if slices.ContainsFunc(r.samples[earlier:], failed) {
			dir := filepath.Join(r.env.work, "failed-"+system)
			r.logf("  saving the servers' logs in %s", dir)
			err = d.SaveLogs(dir)
		}
		err = errors.Join(err, d.Stop())
	}()
	warm := false
	for i, s := range steps {
		var notReady error
		if s.action != catchUp {
			notReady = d.Wait(ctx) // the previous step may have restarted members
		}
		if notReady == nil && !warm && s.action != measureIdle {
			warm, notReady = true, r.warmUp(ctx, d, g)
		}
		if notReady != nil {
			r.recordFailures(ctx, steps[i:], system, round, notReady)
			break
		}
		if g.awaitsCompiler(system, s) {
			r.awaitCompiler(ctx, d, s, round)
		}
		results, err := r.runStep(ctx, d, s)
		if ctx.Err() != nil {
			break
		}
		r.record(s, system, round, results, err)
		if err != nil && s.action == populate {
			r.recordFailures(ctx, steps[i+1:], system, round, fmt.Errorf("%s failed", s.name))
			break
		}
	}
	return nil
}

// driverCommand returns the command that runs workloads against a system.
func (r *runner) driverCommand(system string, specs ...load.Spec) (*exec.Cmd, error) {
	program, args := r.env.self, []string{"drive", "zk"}
	switch system {
	case report.Etcd:
		program, args = r.env.etcd, []string{"drive"}
	case goClient:
		args = []string{"drive", "agent"}
	case embedded:
		args = []string{"drive", "native"}
	case report.Machine:
		args = []string{"drive", "floor"}
	}
	for _, s := range specs {
		a, err := s.Arg()
		if err != nil {
			return nil, err
		}
		args = append(args, a)
	}
	return exec.Command(program, args...), nil
}

// runStep runs one workload. After a failover step, the former leader has been restarted but may
// not serve yet.
func (r *runner) runStep(ctx context.Context, d *deployment, s step) (_ []measured, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, s.estimate(d.system)+stepTimeout, errTimeout)
	defer cancel()
	spec := s.spec
	spec.Servers, spec.CA = d.servers, d.ca
	if s.overloads != "" {
		if spec.Rate = 2 * r.rates[s.overloads]; spec.Rate == 0 {
			return nil, fmt.Errorf("peak throughput is unknown because %s failed", s.overloads)
		}
	}
	driver, pids := d.system, d.PIDs()
	if s.goClient {
		driver, spec.Servers = goClient, d.Members()[:len(pids)-len(d.servers)]
	}
	var failLeader func() error
	switch s.action {
	case measureIdle:
		share, err := cluster.IdleCPU(ctx, d.pids, spec.Warmup, spec.Duration)
		if err != nil {
			return nil, err
		}
		values := map[string]float64{"idle": share / float64(len(d.pids))}
		return []measured{{Result: load.Result{Values: values}}}, nil
	case populate:
		leader, err := d.Leader(ctx)
		if err != nil {
			return nil, err
		}
		d.follower = (leader + 1) % len(pids)
		d.Kill(d.follower)
		spec.Servers, pids = d.Survivors(d.follower), []int{pids[leader]}
	case catchUp:
		spec.Servers, spec.Since = []string{d.Servers()[d.follower]}, time.Now().UnixNano()
		if err := d.Restart(d.follower); err != nil {
			return nil, err
		}
	case restartAll:
		for i := range spec.Servers {
			d.Kill(i)
		}
		spec.Since = time.Now().UnixNano()
		for i := range spec.Servers {
			if err := d.Restart(i); err != nil {
				return nil, err
			}
		}
	case killLeader, freezeLeader:
		leader, findErr := d.Leader(ctx)
		if findErr != nil {
			return nil, findErr
		}
		spec.Servers = d.Survivors(leader)
		failLeader = func() error {
			if s.action == freezeLeader {
				return d.Pause(leader)
			}
			d.Kill(leader)
			return nil
		}
		defer func() {
			d.Kill(leader)
			err = errors.Join(err, d.Restart(leader))
		}()
	}
	cmd, err := r.driverCommand(driver, spec)
	if err != nil {
		return nil, err
	}
	return runDriver(ctx, cmd, pids, failLeader, nil)
}

// runInDriver runs one round of a group in a single driver process.
func (r *runner) runInDriver(ctx context.Context, g group, system string, round int) error {
	steps, dir := g.steps(system), filepath.Join(r.work, "data")
	var specs []load.Spec
	for _, s := range steps {
		s.spec.Dir, s.spec.Members = filepath.Join(dir, s.name), g.members
		specs = append(specs, s.spec)
	}
	cmd, err := r.driverCommand(system, specs...)
	if err != nil {
		return err
	}
	timed, cancel := context.WithTimeoutCause(ctx, g.estimate(system)+stepTimeout, errTimeout)
	defer cancel()
	_, err = runDriver(timed, cmd, nil, nil, func(m measured) {
		if len(steps) > 0 {
			r.record(steps[0], system, round, []measured{m}, nil)
			steps = steps[1:]
		}
	})
	r.recordFailures(ctx, steps, system, round, err)
	return os.RemoveAll(dir)
}

// recordFailures records steps as failed, unless the whole run was interrupted.
func (r *runner) recordFailures(ctx context.Context, steps []step, system string, round int,
	err error,
) {
	if ctx.Err() != nil {
		return
	}
	for _, s := range steps {
		r.record(s, system, round, nil, err)
	}
}

// record stores and prints the samples of a step. A missing result is recorded as a failure with
// err as its reason.
func (r *runner) record(s step, system string, round int, results []measured, err error) {
	if system == embedded {
		system = report.Strata
	}
	if err == nil {
		err = errNoResult
	}
	for i, name := range s.sampleNames() {
		sample := report.Sample{Row: name, System: system, Round: round}
		at := slices.IndexFunc(results, func(m measured) bool {
			return len(s.parts) == 0 || m.Name == s.parts[i]
		})
		switch {
		case at < 0:
			sample.Failed = err.Error()
		case results[at].Failed != "":
			sample.Failed = results[at].Failed
		default:
			r.fillSample(&sample, s, results[at])
		}
		r.samples = append(r.samples, sample)
		r.logf("  %-22s %s", name, sample.Summary())
	}
	if r.checkpoint != nil {
		if err := r.checkpoint(); err != nil {
			r.logf("  cannot save the samples: %v", err)
		}
	}
}

func (r *runner) fillSample(sample *report.Sample, s step, m measured) {
	sample.Count, sample.Seconds, sample.RSS = m.Count, m.Seconds, m.rss
	sample.Latency, sample.Values, sample.Errors = m.Latency, m.Values, m.Errors
	// The runner receives the marks with a delay, so it scales CPU time to the driver's window.
	// Fan-out workloads exclude the pauses between rounds from their window and are not scaled.
	scale := 1.0
	if m.window > 0 && s.spec.Rounds == 0 {
		scale = m.Seconds / m.window.Seconds()
	}
	sample.Server, sample.Client = m.server.Seconds()*scale, m.client.Seconds()*scale
	if rate, ok := sample.Metric("rate"); ok {
		r.rates[sample.Row] = rate
		if s.overloads != "" {
			sample.Values["kept"] = rate / r.rates[s.overloads]
		}
	}
}
