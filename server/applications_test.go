package server

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/faults/applications"
	"github.com/strata-coord/strata/internal/testkit/faults/searchcluster"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

var (
	applicationsSeed  = flag.Uint64("applications.seed", 1, "the first seed of TestApplications")
	applicationsSeeds = flag.Uint64("applications.seeds", 1,
		"the number of seeds that TestApplications runs")
)

// These are the places in which the applications run.
const (
	atMembers       = "at members"
	atInstances     = "at Auto instances"
	atAgents        = "at agents"
	atRelays        = "at relays"
	behindRelays    = "behind a relay"
	quietProgress   = 20 // the units of work that each application completes without faults
	faultRounds     = 2
	cacheSaveTime   = 10 * time.Second // until an agent has saved a change
	rollingRestarts = "rolling restarts of a node"
)

// TestApplications checks the invariants of whole programs that use only the public API, first
// without faults and then with them. See docs/internals/fault-testing.md.
func TestApplications(t *testing.T) {
	checked := longtest.SafetySearch(t, searchcluster.CachedReads,
		append(applications.Subjects(atMembers, atInstances, atAgents, atRelays, behindRelays),
			rollingRestarts)...)
	for seed := *applicationsSeed; seed < *applicationsSeed+*applicationsSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				x := newApplicationRun(t, seed, checked)
				if x.runWithoutFaults() {
					x.runWithFaults()
				}
			})
		})
	}
}

// applicationRun is the simulation of one seed.
type applicationRun struct {
	t        *testing.T
	scenario sessionorder.Scenario
	cluster  *nemesisCluster
	checked  *longtest.Coverage
	random   *rand.Rand
	fleet    bool // the members are instances with Role Auto, one of which does not vote
	// savesCaches is set if the agents cache and save the whole readonly route. The phase with faults
	// then starts during an outage.
	savesCaches bool
	outage      atomic.Bool // that outage is in progress
}

// newApplicationRun starts three members or four instances, a relay, an agent, and an agent behind
// the relay.
func newApplicationRun(t *testing.T, seed uint64, checked *longtest.Coverage) *applicationRun {
	x := &applicationRun{
		t: t, checked: checked, random: rand.New(rand.NewPCG(seed, 1)),
		fleet: seed%3 == 0, savesCaches: seed%4 == 1,
	}
	x.scenario = sessionorder.Scenario{Seed: seed, Members: 3, Relays: 1, Agents: 2, DirectAgents: 1}
	var configureAgent func(*agent.Config)
	if x.savesCaches {
		x.scenario.Mirror = []string{"/config"}
		configureAgent = func(cfg *agent.Config) { cfg.Dir = t.TempDir() }
	}
	var options []coordtest.Option
	if x.fleet {
		x.scenario.Members = 4
		options = append(options,
			coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Role = coord.Auto }))
	}
	x.cluster = newNemesisCluster(t, x.scenario, checked, configureAgent, options...)
	// With instant links, a lock then passes faster than a feed sends two consecutive updates.
	x.cluster.SetLatency(20*time.Microsecond, 100*time.Microsecond)
	return x
}

// process describes the application's process on a running node.
func (x *applicationRun) process(node int) applications.Process {
	s, p := x.scenario, applications.Process{Name: x.cluster.names[node]}
	if node < s.Members {
		p.Client = x.cluster.Node(node)
	} else {
		p.Client, p.SavedCache = x.cluster.Agent(node), x.outage.Load()
	}
	switch {
	case node < s.Members && x.fleet:
		p.Place = atInstances
	case node < s.Members:
		p.Place = atMembers
	case node < s.Members+s.Relays:
		p.Place = atRelays
	case node < s.Members+s.Relays+s.DirectAgents:
		p.Place = atAgents
	default:
		p.Place = behindRelays
	}
	return p
}

// setUp returns new applications. Unless the seed begins with nothing stored, their znodes exist.
// The cluster must be healthy.
func (x *applicationRun) setUp(env *applications.Env) []applications.Application {
	env.Violation, env.Count = x.t.Errorf, x.checked.Add
	env.Empty = x.random.IntN(2) == 0
	env.Stagger = randomChoice(x.random, 0, 10*env.Pace)
	x.t.Logf("phase %s: nothing stored: %t, stagger: %v", env.Name, env.Empty, env.Stagger)
	all := applications.All(env, x.scenario.Seed)
	if env.Empty {
		return all
	}
	for _, app := range all {
		if err := app.Setup(x.t.Context(), x.cluster.Node(0)); err != nil {
			x.t.Fatalf("set up %v: %v", app, err)
		}
	}
	x.cluster.WaitReady() // every node has now seen those znodes
	return all
}

// start runs a process of each application on every node. A crash of a node ends its processes, and
// a restart starts new ones. stop ends them permanently, and waits for them.
func (x *applicationRun) start(env *applications.Env, all ...applications.Application) (stop func()) {
	running, cancel := context.WithCancel(x.t.Context())
	var processes sync.WaitGroup
	for node := range x.scenario.Nodes() {
		for _, app := range all {
			x.cluster.Go(node, func(ctx context.Context) {
				if running.Err() != nil {
					return
				}
				processes.Add(1)
				defer processes.Done()
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				defer context.AfterFunc(running, cancel)()
				env.Run(ctx, app, x.process(node))
			})
		}
	}
	return func() {
		cancel()
		processes.Wait()
	}
}

// runWithoutFaults runs one application at a time, because the requests of the others would update
// the agents' positions and hide a missing one. It reports whether all have made progress.
func (x *applicationRun) runWithoutFaults() bool {
	env := &applications.Env{Name: "quiet", Pace: 100 * time.Millisecond}
	for _, app := range x.setUp(env) {
		stop := x.start(env, app)
		time.Sleep(env.Stagger)
		finished := x.finish(app, app.Progress()+quietProgress)
		if deployable, ok := app.(applications.Deployable); ok && finished {
			finished = x.restartInTurn(deployable) && x.finish(app, app.Progress()+1)
		}
		stop()
		if !x.check(app) || !finished {
			return false
		}
	}
	return true
}

// restartInTurn crashes and restarts one node after the other, as fast as app allows. It reports
// whether each process has started in time.
func (x *applicationRun) restartInTurn(app applications.Deployable) bool {
	for node, name := range x.cluster.names {
		x.cluster.Crash(node)
		x.cluster.Restart(node)
		deadline := time.Now().Add(holderRecoveryLimit)
		for ; !app.Started(x.t.Context(), name); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(deadline) {
				longtest.Livenessf(x.t, "%v has not started at %s after its restart", app, name)
				return false
			}
		}
		x.checked.Add(rollingRestarts, 1)
	}
	return true
}

// startDuringOutage crashes all nodes, and calls start once the agents have restarted from their
// saved caches. It restarts the members after that outage.
func (x *applicationRun) startDuringOutage(start func()) {
	time.Sleep(cacheSaveTime)
	for node := range x.scenario.Nodes() {
		x.cluster.Crash(node)
	}
	for node := x.scenario.Members; node < x.scenario.Nodes(); node++ {
		x.cluster.Restart(node)
	}
	x.outage.Store(true)
	start()
	time.Sleep(applications.OutageLength)
	x.outage.Store(false)
	for node := range x.scenario.Members {
		x.cluster.Restart(node)
	}
}

// runWithFaults runs all applications together.
func (x *applicationRun) runWithFaults() {
	env := &applications.Env{Name: "faults", Faults: true, Pace: 2 * time.Second}
	all := x.setUp(env)
	var stop func()
	if start := func() { stop = x.start(env, all...) }; x.savesCaches {
		x.startDuringOutage(start)
	} else {
		start()
	}
	defer stop()
	time.Sleep(3 * time.Second)
	if err := x.injectFaults(); err != nil {
		longtest.Livenessf(x.t, "seed %d: %v", x.scenario.Seed, err)
		return
	}
	targets := make([]int, len(all))
	for i, app := range all {
		targets[i] = app.Progress() + 1
	}
	for i, app := range all {
		x.finish(app, targets[i])
	}
	stop()
	for _, app := range all {
		x.check(app)
	}
}

// injectFaults runs the rounds of overlapping faults. It returns an error if the cluster does not
// recover after one.
func (x *applicationRun) injectFaults() error {
	ctx, nemesis := x.t.Context(), faults.New(x.cluster, x.scenario.Seed)
	nemesis.Note = x.t.Logf
	for range faultRounds {
		err := nemesis.Run(ctx, faults.Generate(nemesis.Rand(), faults.Options{
			Length: 30 * time.Second, Gap: 3 * time.Second, Longest: 15 * time.Second, Make: x.newFault,
		}))
		x.cluster.operations.Wait()
		if err == nil {
			err = awaitRecovery(func() error { return x.cluster.quorumErr(ctx) })
		}
		if err != nil {
			return fmt.Errorf("%w\n%v", err, nemesis.Report())
		}
		x.cluster.restartAgents()
	}
	for node := range x.scenario.Nodes() {
		x.cluster.Network(node).(*clustertest.Machine).KeepResponses()
	}
	return nil
}

func (x *applicationRun) newFault(r *rand.Rand) faults.Fault {
	member := randomChoice(r, faults.Anyone, faults.Leader)
	node := randomChoice(r, member, faults.Who(randomChoice(r, x.cluster.names...)))
	loseResponses := holderFault{"lose responses", x.loseResponses}
	return randomChoice[faults.Fault](r,
		faults.Partition{Shape: faults.Isolate, Who: node},
		faults.Partition{Shape: randomChoice(r, faults.Symmetric, faults.Bridge), Who: member},
		faults.Partition{
			Shape: randomChoice(r, faults.OneWay, faults.Deaf), Who: node, Link: r.IntN(2) == 0,
		},
		faults.Delay{High: randomDuration(r, time.Second), Link: true},
		faults.Reset{Who: node},
		faults.Pause{Who: node},
		faults.Kill{Who: member, All: r.IntN(4) == 0},
		faults.Kill{Who: node},
		faults.Stop{Who: member},
		faults.DiskSlow{Who: member, By: randomDuration(r, time.Second)},
		x.cluster.stallLogs(),
		holderFault{"expire sessions", x.expireSessions},
		loseResponses, loseResponses)
}

// loseResponses gives the next write of each running node an unknown outcome.
func (x *applicationRun) loseResponses(*rand.Rand) (func(), string) {
	for node, name := range x.cluster.names {
		if x.cluster.Running(name) {
			x.cluster.LoseResponse(node, "/config")
		}
	}
	return nil, "at all nodes"
}

func (x *applicationRun) expireSessions(r *rand.Rand) (func(), string) {
	name := randomChoice(r, x.cluster.names...)
	if x.cluster.Running(name) {
		x.cluster.ExpireSessions(x.cluster.index(name))
	}
	return nil, "of " + name
}

// finish waits until app has made the given progress, and has completed the work that it has begun.
// It reports whether that has happened in time.
func (x *applicationRun) finish(app applications.Application, progress int) bool {
	deadline := time.Now().Add(holderRecoveryLimit)
	for ; app.Progress() < progress || !app.Finish(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			longtest.Livenessf(x.t, "%v has completed %d units of work, want %d and no backlog",
				app, app.Progress(), progress)
			return false
		}
	}
	return true
}

// check verifies the final state of app, and reports whether that was readable.
func (x *applicationRun) check(app applications.Application) bool {
	err := awaitRecovery(func() error { return app.Check(x.t.Context(), x.cluster.Node(0)) })
	if err != nil {
		longtest.Livenessf(x.t, "check %v: %v", app, err)
	}
	return err == nil
}
