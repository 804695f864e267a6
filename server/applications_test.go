package server

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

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
	atMembers     = "at members"
	atInstances   = "at Auto instances"
	atAgents      = "at agents"
	atRelays      = "at relays"
	behindRelays  = "behind a relay"
	quietProgress = 20 // the units of work that each application completes without faults
	faultRounds   = 2
)

// TestApplications checks the invariants of whole programs that use only the public API, first
// without faults and then with them. See docs/internals/fault-testing.md.
func TestApplications(t *testing.T) {
	checked := longtest.SafetySearch(t, searchcluster.CachedReads,
		applications.Subjects(atMembers, atInstances, atAgents, atRelays, behindRelays)...)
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
	fleet    bool // the members are instances with Role Auto, one of which does not vote
}

// newApplicationRun starts three members or four instances, a relay, an agent, and an agent behind
// the relay.
func newApplicationRun(t *testing.T, seed uint64, checked *longtest.Coverage) *applicationRun {
	x := &applicationRun{t: t, checked: checked, fleet: seed%3 == 0}
	x.scenario = sessionorder.Scenario{Seed: seed, Members: 3, Relays: 1, Agents: 2, DirectAgents: 1}
	if seed%4 == 0 {
		x.scenario.Mirror = []string{"/config"}
	}
	var options []coordtest.Option
	if x.fleet {
		x.scenario.Members = 4
		options = append(options,
			coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Role = coord.Auto }))
	}
	x.cluster = newNemesisCluster(t, x.scenario, checked, options...)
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
		p.Client = x.cluster.Agent(node)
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

// setUp returns new applications, whose znodes exist. The cluster must be healthy.
func (x *applicationRun) setUp(env *applications.Env) []applications.Application {
	env.Violation, env.Count = x.t.Errorf, x.checked.Add
	all := applications.All(env, x.scenario.Seed)
	for _, app := range all {
		if err := app.Setup(x.t.Context(), x.cluster.Node(0)); err != nil {
			x.t.Fatalf("set up %v: %v", app, err)
		}
	}
	x.cluster.WaitReady() // every node has now seen those znodes
	return all
}

// runWithoutFaults runs one application at a time, because the requests of the others would update
// the agents' positions and hide a missing one. It reports whether all have made progress.
func (x *applicationRun) runWithoutFaults() bool {
	for _, app := range x.setUp(&applications.Env{Name: "quiet", Pace: 100 * time.Millisecond}) {
		ctx, stop := context.WithCancel(x.t.Context())
		var processes sync.WaitGroup
		for node := range x.scenario.Nodes() {
			processes.Go(func() { app.Run(ctx, x.process(node)) })
		}
		finished := x.finish(app, quietProgress)
		stop()
		processes.Wait()
		if !x.check(app) || !finished {
			return false
		}
	}
	return true
}

// runWithFaults runs all applications together. A crash of a node ends its processes, and a restart
// starts new ones.
func (x *applicationRun) runWithFaults() {
	all := x.setUp(&applications.Env{Name: "faults", Faults: true, Pace: 2 * time.Second})
	running, stop := context.WithCancel(x.t.Context())
	defer stop()
	var processes sync.WaitGroup
	for node := range x.scenario.Nodes() {
		for _, app := range all {
			x.cluster.Go(node, func(ctx context.Context) {
				processes.Add(1)
				defer processes.Done()
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				defer context.AfterFunc(running, cancel)()
				app.Run(ctx, x.process(node))
			})
		}
	}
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
	processes.Wait()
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
