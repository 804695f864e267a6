package main

import (
	"cmp"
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

// portOffset separates the ports of the systems that can run at the same time.
func portOffset(system string) int {
	switch system {
	case report.ZooKeeper, report.Baseline:
		return 20
	case report.Etcd:
		return 40
	}
	return 0
}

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
	kept    *deployment        // the cluster that waits for its next round, or nil
}

// run executes the plan. A workload that fails is recorded as a failed sample and does not stop the
// run. run returns an error if ctx is canceled or a data directory cannot be removed.
func (r *runner) run(ctx context.Context) (err error) {
	r.began, r.rates = time.Now(), make(map[string]float64)
	r.logf("estimated duration: %v", r.plan.estimate().Round(time.Second))
	defer func() { err = errors.Join(err, r.stopKept()) }()
	for _, g := range r.plan.schedule() {
		if !g.interleaved {
			if err := r.stopKept(); err != nil {
				return err
			}
		}
		if r.plan.limit > 0 && time.Since(r.began)+g.estimate() > r.plan.limit {
			note := fmt.Sprintf("Round %d of the group %q was skipped to meet the time limit.",
				g.round, g.name)
			if g.inBursts {
				note = fmt.Sprintf("The group %q was skipped to meet the time limit.", g.name)
			}
			r.notes = append(r.notes, note)
			r.logf("%s", note)
			continue
		}
		if g.inBursts {
			if err := errors.Join(r.runBursts(ctx, g), ctx.Err()); err != nil {
				return err
			}
			continue
		}
		for _, system := range g.order(g.round) {
			r.logf("%s, round %d: %s", g.name, g.round, system)
			runRound := r.runOnCluster
			if g.runsInDriver(system) {
				runRound = r.runInDriver
			}
			r.rates = make(map[string]float64)
			if err := errors.Join(runRound(ctx, g, system), ctx.Err()); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *runner) stopKept() error {
	d := r.kept
	if d == nil {
		return nil
	}
	r.kept = nil
	return d.Stop()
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
	servers  []string // the members, with the leader last
	agents   []string
	follower int    // the member that populate has stopped
	ca       string // the CA certificate file, if clients use TLS

	populated    bool          // populate has run, so another call needs a reset
	warm         bool          // the warm-up workloads have run
	compilerWait time.Duration // the time of the measurements that runUntilWarm has discarded
}

// deploy returns the cluster that a group needs: the one of its previous round, or a new one. The
// caller must stop it or keep it.
func (r *runner) deploy(ctx context.Context, g group, system string) (*deployment, error) {
	var d *deployment
	if r.kept != nil && g.reusesCluster(system) {
		d, r.kept = r.kept, nil
	} else {
		var err error
		if d, err = r.startCluster(ctx, g, system); err != nil {
			return nil, err
		}
	}
	if err := d.findLeader(ctx); err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	return d, nil
}

// findLeader lists the leader last, so that a single client uses a follower in every system.
func (d *deployment) findLeader(ctx context.Context) error {
	leader, err := d.Leader(ctx)
	if err != nil {
		return err
	}
	followers := d.Survivors(leader)
	d.servers = append(followers[:len(followers)-len(d.agents)], d.Servers()[leader])
	return nil
}

func (r *runner) startCluster(ctx context.Context, g group, system string) (*deployment, error) {
	var kind cluster.Kind
	agents := 0
	switch system {
	case report.ZooKeeper:
		kind = cluster.ZooKeeper(r.env.jar, zookeeperHeapMiB()).WithoutContainerCleanup()
	case report.Etcd:
		kind = cluster.Etcd(r.env.etcd)
	default:
		kind = cluster.StrataWithAgents(r.env.buildOf(system).server, g.members)
		agents = g.agents
	}
	if g.slowDisks {
		kind = kind.WithSlowDisk()
	}
	if g.admin {
		kind = kind.WithAdmin()
	}
	d := &deployment{system: system}
	if g.tls {
		certs, err := cluster.NewCertificates(ctx, r.env.strata.server, r.work, g.members)
		if err != nil {
			return nil, err
		}
		kind, d.ca = kind.WithTLS(certs), certs.CA()
	}
	kind = kind.WithRoundTrip(g.roundTrip)
	c, err := cluster.Start(ctx, kind, g.members+agents, r.port+portOffset(system),
		filepath.Join(r.work, system))
	if err != nil {
		return nil, err
	}
	d.Cluster, d.agents = c, c.Servers()[g.members:]
	if agents > 0 {
		if err := c.MoveAgentsToFollower(ctx, g.members); err != nil {
			return nil, errors.Join(err, c.Stop())
		}
	}
	return d, nil
}

// runOnCluster runs one round of a group on a cluster of server processes.
func (r *runner) runOnCluster(ctx context.Context, g groupRound, system string) error {
	d, err := r.deploy(ctx, g.group, system)
	if err != nil {
		r.recordFailures(ctx, g.steps(system), system, g.round, err)
		return nil
	}
	earlier := len(r.samples)
	r.runSteps(ctx, d, g)
	switch {
	case slices.ContainsFunc(r.samples[earlier:], failed):
		return errors.Join(r.saveLogs(d), d.Stop())
	case g.reusesCluster(system):
		r.kept = d
		return nil
	}
	return d.Stop()
}

func (r *runner) saveLogs(d *deployment) error {
	dir := filepath.Join(r.env.work, "failed-"+d.system)
	r.logf("  saving the servers' logs in %s", dir)
	return d.SaveLogs(dir)
}

// runSteps runs and records the steps of a group.
func (r *runner) runSteps(ctx context.Context, d *deployment, g groupRound) {
	steps := g.steps(d.system)
	for i, s := range steps {
		var err error
		if s.action != catchUp {
			err = d.Wait(ctx) // the previous step may have restarted members
		}
		if err == nil && !d.warm && s.action != measureIdle {
			d.warm, err = true, r.warmUp(ctx, d, g.group)
		}
		if err != nil {
			r.recordFailures(ctx, steps[i:], d.system, g.round, err)
			return
		}
		var m measured
		if g.awaitsCompiler(d.system, s) {
			m, err = r.runUntilWarm(ctx, d, s, g.round)
		} else {
			m, err = r.runStep(ctx, d, s)
		}
		if ctx.Err() != nil {
			return
		}
		r.record(s, d.system, g.round, m, err)
		if err != nil && s.action == populate {
			r.recordFailures(ctx, steps[i+1:], d.system, g.round, fmt.Errorf("%s failed", s.name))
			return
		}
	}
}

// driverCommand returns the command that runs workloads against a system. For Strata, goAPI selects
// the Go API instead of the ZooKeeper protocol.
func (r *runner) driverCommand(system string, goAPI bool, specs ...load.Spec) (*exec.Cmd, error) {
	program, args := r.env.self, []string{"drive", "zk"}
	switch {
	case system == report.Etcd:
		program, args = r.env.etcd, []string{"drive"}
	case system == report.Machine:
		args = []string{"drive", "floor"}
	case goAPI:
		program, args = r.env.buildOf(system).driver, nil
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
func (r *runner) runStep(ctx context.Context, d *deployment, s step) (_ measured, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, s.estimate(d.system)+stepTimeout, errTimeout)
	defer cancel()
	spec := s.spec
	spec.Servers, spec.CA, spec.Command = d.servers, d.ca, r.env.libraryDriver(s.library)
	d.SetFsyncDelay(s.fsyncDelay)
	if s.viaAgent {
		spec.Servers = d.agents
	}
	if s.atLeader {
		leader, err := d.Leader(ctx)
		if err != nil {
			return measured{}, err
		}
		spec.Servers = append([]string{d.Servers()[leader]}, d.Survivors(leader)...)
	}
	if s.overloads != "" {
		if spec.Rate = 2 * r.rates[s.overloads]; spec.Rate == 0 {
			return measured{}, fmt.Errorf("peak throughput is unknown because %s failed", s.overloads)
		}
	}
	pids := d.PIDs()
	if s.goClient {
		spec.Servers = d.Members()[:len(d.servers)]
	}
	var failLeader func() error
	switch s.action {
	case measureIdle:
		idle := pids[:len(d.servers)]
		if s.viaAgent {
			idle = pids[len(d.servers):]
		}
		share, err := cluster.IdleCPU(ctx, idle, spec.Warmup, spec.Duration)
		if err != nil {
			return measured{}, err
		}
		values := map[string]float64{"idle": share / float64(len(idle))}
		return measured{Values: values}, nil
	case populate:
		return r.populate(ctx, d, spec)
	case catchUp:
		d.Kill(d.follower) // an earlier trial may have started it
		if err := d.RestoreData(d.follower); err != nil {
			return measured{}, err
		}
		spec.Servers, spec.Since = []string{d.Servers()[d.follower]}, time.Now().UnixNano()
		if err := d.Restart(d.follower); err != nil {
			return measured{}, err
		}
	case restartAll:
		for i := range spec.Servers {
			d.Kill(i)
		}
		spec.Since = time.Now().UnixNano()
		for i := range spec.Servers {
			if err := d.Restart(i); err != nil {
				return measured{}, err
			}
		}
	case killLeader, freezeLeader:
		leader, findErr := d.Leader(ctx)
		if findErr != nil {
			return measured{}, findErr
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
	cmd, err := r.driverCommand(d.system, s.goClient, spec)
	if err != nil {
		return measured{}, err
	}
	return runWorkload(ctx, cmd, pids, failLeader)
}

// populate stops a follower of an empty cluster, saves its data for the catch-up trials, and
// creates znodes on the other members. The value "live" is the growth of the leader's live heap, in
// bytes per znode.
func (r *runner) populate(ctx context.Context, d *deployment, spec load.Spec) (measured, error) {
	if d.populated {
		if err := d.Reset(ctx); err != nil {
			return measured{}, err
		}
	}
	d.populated = true
	pids := d.PIDs()
	leader, err := d.Leader(ctx)
	if err != nil {
		return measured{}, err
	}
	d.follower = (leader + 1) % len(pids)
	d.Kill(d.follower)
	if err := d.SaveData(d.follower); err != nil {
		return measured{}, err
	}
	before, err := d.LiveHeap(ctx, leader)
	if err != nil {
		return measured{}, err
	}
	spec.Servers = d.Survivors(d.follower)
	cmd, err := r.driverCommand(d.system, false, spec)
	if err != nil {
		return measured{}, err
	}
	m, err := runWorkload(ctx, cmd, []int{pids[leader]}, nil)
	if err != nil {
		return measured{}, err
	}
	after, err := d.LiveHeap(ctx, leader)
	if err != nil {
		return measured{}, err
	}
	m.Values = map[string]float64{"live": float64(after-before) / float64(spec.Keys)}
	return m, nil
}

// runInDriver runs one round of a group in a single driver process.
func (r *runner) runInDriver(ctx context.Context, g groupRound, system string) error {
	steps, dir := g.steps(system), filepath.Join(r.work, system)
	var specs []load.Spec
	for _, s := range steps {
		s.spec.Dir, s.spec.Members = filepath.Join(dir, s.name), g.members
		specs = append(specs, s.spec)
	}
	cmd, err := r.driverCommand(system, true, specs...)
	if err != nil {
		return err
	}
	timed, cancel := context.WithTimeoutCause(ctx, g.estimateSystem(system)+stepTimeout, errTimeout)
	defer cancel()
	_, err = runDriver(timed, cmd, nil, nil, func(m measured) {
		if len(steps) > 0 {
			r.record(steps[0], system, g.round, m, nil)
			steps = steps[1:]
		}
	})
	r.recordFailures(ctx, steps, system, g.round, cmp.Or(err, errNoResult))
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
		r.record(s, system, round, measured{}, err)
	}
}

// record stores and prints the sample of a step, which has failed if err is not nil.
func (r *runner) record(s step, system string, round int, m measured, err error) {
	sample := report.Sample{Row: s.name, System: system, Round: round}
	switch {
	case err != nil:
		sample.Failed = err.Error()
	case m.Failed != "":
		sample.Failed = m.Failed
	default:
		r.fillSample(&sample, s, m)
	}
	r.samples = append(r.samples, sample)
	r.logf("  %-24s %-9s %s", s.name, system, sample.Summary())
	if r.checkpoint != nil {
		if err := r.checkpoint(); err != nil {
			r.logf("  cannot save the samples: %v", err)
		}
	}
}

func (r *runner) fillSample(sample *report.Sample, s step, m measured) {
	sample.Count, sample.Seconds = m.Count, m.Seconds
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
