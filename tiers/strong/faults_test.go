package strong

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

var (
	faultSeeds = flag.Int("faults.seeds", 1, "the number of seeds that TestFaults runs")
	faultSeed  = flag.Uint64(
		"faults.seed", 1, "the first seed of TestFaults; 0 derives it from the clock",
	)
	faultTime = flag.Duration(
		"faults.time", 0, "run TestFaults with new seeds for this much real time",
	)
	faultHours = flag.Float64(
		"faults.hours", 0,
		"run TestFaults with new seeds for this many simulated cluster-hours",
	)
)

const faultRounds = 6 // per seed

// outcome is the result of one seed.
type outcome struct {
	took       time.Duration // fake time
	ops        int64
	denseReads int
	report     faults.Report
	violations []error // of safety checks
	misses     []error // of bounds on time or progress
	logs       string  // the members' most recent log lines
}

// fail records a safety violation, unless err is nil.
func (o *outcome) fail(err error) {
	if err != nil {
		o.violations = append(o.violations, err)
	}
}

// missf records a liveness failure.
func (o *outcome) missf(format string, args ...any) {
	o.misses = append(o.misses, fmt.Errorf(format, args...))
}

// err returns the failures of both kinds.
func (o *outcome) err() error { return errors.Join(slices.Concat(o.violations, o.misses)...) }

// TestFaults runs one cluster per seed under mixed faults, on all processors, and checks the
// history that the clients observed. See docs/internals/fault-testing.md.
func TestFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "recorded operations", "dense reads",
		wiretap.DirectRounds, wiretap.OverlappingRounds, wiretap.PipelinedAppends,
		wiretap.MergedAppends, wiretap.SnapshotInstalls, wiretap.Resends)
	first := *faultSeed
	if first == 0 {
		first = uint64(time.Now().Unix())
		t.Logf("-faults.seed %d", first)
	}
	c := &campaign{next: first, begun: time.Now(), printed: time.Now(), counts: make(map[string]int)}
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed, more := c.take(); more; seed, more = c.take() {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					stuck := time.AfterFunc(3*time.Minute, func() {
						fmt.Printf(
							"seed %d is stuck: a busy loop may have stopped fake time; send SIGQUIT for stack traces\n",
							seed,
						)
					})
					defer stuck.Stop()
					o := runSeed(t, seed, checked)
					c.add(o)
					checked.Add("recorded operations", int(o.ops))
					checked.Add("dense reads", o.denseReads)
					for _, err := range o.violations {
						t.Error(err)
					}
					for _, err := range o.misses {
						longtest.Livenessf(t, "%v", err)
					}
					if t.Failed() {
						t.Logf("%v\nMost recent member logs:\n%s", o.report, o.logs)
					}
				})
			}
		})
	}
	workers.Wait()
	t.Log(c.sum())
	for _, k := range slices.Sorted(maps.Keys(c.counts)) {
		t.Logf("%6d %s", c.counts[k], k)
	}
}

// campaign hands out the seeds of one run and aggregates their results.
type campaign struct {
	begun time.Time

	mu      sync.Mutex
	next    uint64    // guarded by mu, like the following fields
	taken   int       // seeds started
	printed time.Time // when progress was last printed
	seeds   int       // seeds finished
	hours   float64   // fake time
	ops     int64
	counts  map[string]int // by kind of fault
}

// take returns the next seed, and whether the campaign should run it.
func (c *campaign) take() (seed uint64, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case *faultHours > 0:
		more = c.hours < *faultHours
	case *faultTime > 0:
		more = time.Since(c.begun) < *faultTime
	default:
		more = c.taken < *faultSeeds
	}
	seed = c.next
	c.next++
	c.taken++
	return seed, more
}

func (c *campaign) add(o outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seeds++
	c.hours += o.took.Hours()
	c.ops += o.ops
	for k, n := range o.report.Counts {
		c.counts[k] += n
	}
	if *faultHours > 0 && time.Since(c.printed) > 10*time.Second {
		c.printed = time.Now()
		fmt.Printf("%s, faults %v\n", c.sum(), c.counts)
	}
}

func (c *campaign) sum() string {
	real := time.Since(c.begun)
	return fmt.Sprintf(
		"%.2f fake cluster-hours in %v (%.0f times as fast): %d seeds, %d ops", c.hours,
		real.Round(time.Millisecond), c.hours*3600/real.Seconds(), c.seeds, c.ops,
	)
}

// runSeed runs one cluster through its rounds.
func runSeed(t *testing.T, seed uint64, checked *longtest.Coverage) outcome {
	timing, size := faults.NewTiming(seed), 3
	t.Logf("seed %d simulates %v", seed, timing)
	switch {
	case timing.Distant(): // three voters need no direct rounds
		size = []int{5, 5, 4, 6, 3}[seed%5]
	case seed%5 == 0:
		size = 5
	}
	x := trial{
		seed: seed, size: size, rounds: faultRounds, tune: slowTimers,
		pace:   pace{150 * time.Millisecond, 2 * time.Second},
		timing: timing, checked: checked,
	}
	switch seed % 4 {
	case 0: // default timers, as on a LAN
		x.tune = nil
	case 1: // double all timers and fault durations
		x.tune = slowerTimers
		x.pace = pace{200 * time.Millisecond, 4 * time.Second}
		x.faults = func(r *rand.Rand) faults.Schedule {
			return faults.Generate(
				r,
				faults.Options{
					Length: time.Minute, Gap: 7 * time.Second, Longest: 20 * time.Second,
				},
			)
		}
	}
	if tune := x.tune; seed%3 == 0 { // lagging members catch up from snapshots
		x.tune = func(c *Config) {
			if tune != nil {
				tune(c)
			}
			snapshotOften(c)
		}
		x.prepare = keepVersions
	}
	if seed%7 == 0 { // add demotions and promotions
		mixed := x.faults
		x.faults = func(r *rand.Rand) faults.Schedule {
			s := faults.Generate(r, faults.Options{})
			if mixed != nil {
				s = mixed(r)
			}
			for i := range s.Steps {
				if r.IntN(4) == 0 {
					s.Steps[i].Fault = faults.Demote{
						Who: []faults.Who{faults.Anyone, faults.Leader, faults.Follower}[r.IntN(3)],
					}
				}
			}
			return s
		}
	}
	if seed%3 == 1 {
		x.faults = withRetuning(x.faults)
	}
	if seed%3 == 2 { // a rolling upgrade from the previous release
		x.faults = withUpgrades(size, x.faults)
		x.prepare = func(c *faultCluster) { c.releases.begin(c.Members()) }
	}
	if seed%2 == 0 { // writes queue in the backlog, as under overload
		tune := x.tune
		x.tune = func(c *Config) {
			if tune != nil {
				tune(c)
			}
			forceBacklog(c)
		}
	}
	return x.run(t)
}

// slowTimers configures timers for a WAN, so that the same CPU time covers more fake time.
func slowTimers(c *Config) { timers(c, 500*time.Millisecond) }

func slowerTimers(c *Config) { timers(c, time.Second) }

func timers(c *Config, heartbeat time.Duration) {
	c.Heartbeat, c.TouchInterval, c.FreshInterval = heartbeat, 500*time.Millisecond, 2*heartbeat
	tune := c.tune
	c.tune = func(rc *raft.Config) {
		tune(rc)
		rc.CommitTimeout = heartbeat
	}
}

// trial describes a cluster, its workload and its faults.
type trial struct {
	seed    uint64
	size    int
	rounds  int
	tune    func(*Config)
	pace    pace
	clients int // number of clients; 0 means 4
	bulk    int // number of static 8 KiB znodes
	// faults generates the schedule of a round. If nil, all kinds of faults are mixed.
	faults func(*rand.Rand) faults.Schedule
	// prepare, if not nil, is called before the first member starts.
	prepare func(*faultCluster)
	// timing adds to the cluster's fsyncs of 0.3 ms. If it spans regions, the clients also pipeline
	// their reads, and a denseLoad follows the rounds.
	timing  faults.Timing
	checked *longtest.Coverage // if not nil, counts the subjects of package wiretap
}

func (x trial) run(t *testing.T) (o outcome) {
	faketime.Test(t, func(t *testing.T) {
		begun := time.Now()
		c := newFaultCluster(t, x.seed, x.size, x.tune)
		defer c.stop()
		c.net.SetDistances(x.timing.Link)
		for _, m := range c.members {
			m.disk.AddLatency(x.timing.Fsync(m.ip))
		}
		if x.checked != nil {
			wiretap.New(x.checked.Add).Attach(t, c.net)
		}
		if x.prepare != nil {
			x.prepare(c)
		}
		l := &load{
			c: c, rec: history.New(), nemesis: faults.New(c, x.seed), pace: x.pace,
			pipelinesReads: x.timing.Distant(),
		}
		c.rec = l.rec
		l.nemesis.Note = l.rec.Note
		l.check(t.Context(), x.runRounds(t.Context(), l), &o)
		if x.timing.Distant() && o.err() == nil {
			(&denseLoad{c: c, nemesis: l.nemesis}).run(t.Context(), x.seed, &o)
		}
		o.fail(c.divergence()) // which may be the cause of a liveness failure
		o.took, o.report, o.ops = time.Since(begun), l.nemesis.Report(), l.ops.Load()
		o.logs = c.logs.String()
	})
	return o
}

// runRounds forms the cluster and runs the rounds. It returns an error if the cluster does not
// serve in time while it is free of faults.
func (x trial) runRounds(ctx context.Context, l *load) error {
	c := l.c
	formCtx, cancel := context.WithTimeout(ctx, time.Minute)
	err := c.form(formCtx)
	cancel()
	if err != nil {
		return fmt.Errorf("form the cluster: %w", err)
	}
	loadCtx, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for round := range x.rounds {
		if err := l.createRoundZnodes(ctx, round); err != nil {
			return fmt.Errorf("round %d: prepare: %w", round, err)
		}
		if round == 0 {
			if err := l.fill(ctx, x.bulk); err != nil {
				return fmt.Errorf("fill the tree: %w", err)
			}
			for i := range cmp.Or(x.clients, 4) {
				fc := &faultClient{
					l: l, name: fmt.Sprintf("c%d", i),
					rand: rand.New(rand.NewPCG(x.seed, uint64(i))),
				}
				clients.Go(func() { fc.run(loadCtx) })
			}
		}
		schedule := faults.Generate(l.nemesis.Rand(), faults.Options{})
		if x.faults != nil {
			schedule = x.faults(l.nemesis.Rand())
		}
		if err := l.nemesis.Run(ctx, schedule); err != nil {
			return err
		}
		if err := c.awaitRecovery(ctx); err != nil {
			return fmt.Errorf("round %d: %w", round, err)
		}
		pause(ctx, 15*time.Second)
	}
	return nil
}

// createRoundZnodes creates the znodes of a round.
func (l *load) createRoundZnodes(ctx context.Context, round int) error {
	l.round.Store(int64(round))
	var ops []tiers.Op
	if round == 0 {
		ops = append(ops, create("/lock", "", tiers.Persistent))
	}
	ops = append(ops, create(fmt.Sprintf("/q%d", round), "", tiers.Persistent))
	for i := range registers {
		ops = append(ops, create(fmt.Sprintf("/r%d.%d", round, i), "", tiers.Persistent))
	}
	m := l.c.members[0]
	_, err := tiers.Do(ctx, l.rec.Client("setup", m.name, m.currentTier()), tiers.Txn{Ops: ops})
	return err
}

// fill creates n znodes of 8 KiB.
func (l *load) fill(ctx context.Context, n int) error {
	m := l.c.members[0]
	setup := l.rec.Client("setup", m.name, m.currentTier())
	for i := range n {
		op := create(fmt.Sprintf("/bulk%d", i), fmt.Sprintf("%8192d", i), tiers.Persistent)
		if _, err := tiers.Do(ctx, setup, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			return err
		}
	}
	return nil
}

// check verifies the history, and adds the results to o. unfinished is the result of the rounds.
// The final state is checked only if they have finished and the replicas converge.
func (l *load) check(ctx context.Context, unfinished error, o *outcome) {
	// A search that times out is a violation, so allow for a busy machine.
	options := history.Options{UniqueData: true, SearchTime: 2 * time.Minute}
	err := unfinished
	if err == nil {
		err = l.settle(ctx)
	}
	switch {
	case errors.Is(err, errTreesDiffer):
		o.fail(err)
	case err != nil:
		o.missf("%w", err)
	default:
		tier := l.c.members[0].currentTier()
		o.fail(l.versions.check(tier))
		options.Final, options.FinalZxid = make(map[string]history.Znode), tier.tree.Zxid()
		options.ExpiryBound = 90 * time.Second
		o.fail(walk(tier, "/", options.Final))
		if s := tier.tree.Stats(); s.Sessions != 0 || s.Ephemerals != 0 {
			o.missf("late expiry: %d sessions and %d ephemerals remain %v after their clients stopped\n%s",
				s.Sessions, s.Ephemerals, abandonedSessionLimit, l.c.sessions())
		}
	}
	err = l.rec.Check(options)
	if v, ok := errors.AsType[*history.Violation](err); ok && v.Check == "late expiry" {
		o.missf("%w", err)
		options.ExpiryBound = 0
		err = l.rec.Check(options) // the first violation has ended the checks
	}
	o.fail(err)
}

// abandonedSessionLimit is the time within which a healthy cluster expires an abandoned session.
const abandonedSessionLimit = clientTimeout + 3*time.Second

// settle waits until the replicas converge and the abandoned sessions are due to have expired.
func (l *load) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	// A change of voters restarts all session timeouts.
	for l.c.pendingChanges.Load() > 0 && pause(ctx, 100*time.Millisecond) {
	}
	if err := l.c.agree(ctx); err != nil {
		return err
	}
	pause(ctx, abandonedSessionLimit)
	return l.c.agree(ctx)
}

// walk reads the subtree at path into to.
func walk(t *Tier, path string, to map[string]history.Znode) error {
	v, err := t.ReadLocal(tiers.Query{Path: path, Want: tiers.WantData, Caller: super})
	if err != nil {
		return err
	}
	to[path] = history.Znode{Data: v.Data, Stat: v.Stat}
	if v, err = t.ReadLocal(
		tiers.Query{Path: path, Want: tiers.WantChildren, Caller: super},
	); err != nil {
		return err
	}
	for _, name := range v.Children {
		if err := walk(t, strings.TrimSuffix(path, "/")+"/"+name, to); err != nil {
			return err
		}
	}
	return nil
}

var super = []tiers.Identity{{Scheme: "super"}}
