package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/report"
)

// The modes are the commands that run a plan.
const (
	modeDefault = "default"
	modeFull    = "full"
	modeQuick   = "quick"
	modeSmoke   = "smoke"
	modeCompare = "compare"
)

// embedded is the system name of Strata members that run inside the driver process. Their samples
// are recorded as report.Strata.
const embedded = "embedded"

// action is what the runner does during a step.
type action int

const (
	drive        action = iota // only run the driver
	measureIdle                // measure CPU use without clients; no driver runs
	restartAll                 // kill and restart all members, then time the first write
	populate                   // stop a follower, then create znodes on the other members
	catchUp                    // restart that follower, then time the first write through it
	killLeader                 // send SIGKILL to the leader while a client writes
	freezeLeader               // send SIGSTOP to the leader while a client writes
)

// step is one workload on one system.
type step struct {
	name   string
	parts  []string // the names of the results, if the workload has several
	spec   load.Spec
	action action
	// goClient selects a driver that uses agent.Open instead of the ZooKeeper protocol.
	goClient bool
	// If overloads is set, the offered load is twice the throughput of that earlier step.
	overloads string
}

// sampleNames returns the names under which the results of s are recorded.
func (s step) sampleNames() []string {
	if len(s.parts) == 0 {
		return []string{s.name}
	}
	var names []string
	for _, part := range s.parts {
		names = append(names, s.name+"-"+part)
	}
	return names
}

// group is a sequence of workloads that run on the same cluster.
type group struct {
	name      string
	members   int
	agents    int // if not zero, clients connect only to the agents
	tls       bool
	roundTrip time.Duration // latency added between members
	systems   []string
	steps     func(system string) []step

	once        bool        // the group runs only in the first round
	indivisible bool        // the steps depend on each other, so -only selects all or none
	noWarmup    bool        // the group's results must not depend on earlier load
	jitWarmup   []load.Spec // additional warm-up workloads for ZooKeeper's JIT compiler
}

// plan is the schedule of a run. Each round runs every group, and each group runs its systems one
// at a time.
type plan struct {
	groups []group
	rounds int
	limit  time.Duration // if not zero, groups that would finish later are skipped
}

// newPlan returns the plan of a mode with the command-line options applied.
func newPlan(mode string, o options) (plan, error) {
	w := workloads{duration: cmp.Or(o.duration, 1200*time.Millisecond), znodes: million}
	p := plan{rounds: 3}
	var optional []group // groups that run only if -only matches none of p.groups
	switch mode {
	case modeDefault:
		p.groups, p.limit = w.defaultGroups(), 11*time.Minute+40*time.Second
	case modeFull:
		p.groups = append(w.defaultGroups(), w.slowGroups()...)
	case modeQuick:
		p.rounds = 1
		p.groups = slices.DeleteFunc(w.defaultGroups(), func(g group) bool { return g.once })
	case modeSmoke:
		w = workloads{duration: cmp.Or(o.duration, 200*time.Millisecond), znodes: 2000}
		p.rounds, p.groups = 1, w.defaultGroups()
		for i := range p.groups {
			p.groups[i].noWarmup = true
		}
	case modeCompare:
		w.duration = cmp.Or(o.duration, 1300*time.Millisecond)
		p.rounds = 6
		p.groups, optional = w.comparisonGroups()
	}
	p.rounds, p.limit = cmp.Or(o.rounds, p.rounds), cmp.Or(o.limit, p.limit)
	if o.only == "" {
		return p, nil
	}
	all := p.groups
	if p.groups = selectWorkloads(all, o.only); len(p.groups) == 0 {
		p.groups = selectWorkloads(optional, o.only)
	}
	if len(p.groups) == 0 {
		return p, fmt.Errorf("-only %q matches no workload; the workloads are %s", o.only,
			strings.Join(workloadNames(slices.Concat(all, optional)), ", "))
	}
	return p, nil
}

// selectWorkloads reduces groups to the steps whose name contains one of the comma-separated
// patterns. It drops the systems and groups that have no step left.
func selectWorkloads(groups []group, patterns string) []group {
	matches := func(s step) bool {
		return slices.ContainsFunc(strings.Split(patterns, ","), func(pattern string) bool {
			return pattern != "" && strings.Contains(s.name, pattern)
		})
	}
	var selected []group
	for _, g := range groups {
		all := g.steps
		g.systems = slices.DeleteFunc(slices.Clone(g.systems), func(system string) bool {
			return !slices.ContainsFunc(all(system), matches)
		})
		if !g.indivisible {
			g.steps = func(system string) []step {
				return slices.DeleteFunc(all(system), func(s step) bool { return !matches(s) })
			}
		}
		if len(g.systems) > 0 {
			selected = append(selected, g)
		}
	}
	return selected
}

// workloadNames returns the distinct step names of groups in sorted order.
func workloadNames(groups []group) []string {
	var names []string
	for _, g := range groups {
		for _, system := range g.systems {
			for _, s := range g.steps(system) {
				names = append(names, s.name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// order returns the systems in the order of a round. Even rounds reverse the order, so that a
// drift in the speed of the machine favors no system.
func (g group) order(round int) []string {
	systems := slices.Clone(g.systems)
	if round%2 == 0 {
		slices.Reverse(systems)
	}
	return systems
}

// runsInDriver reports whether the system runs inside the driver process instead of as a cluster.
func runsInDriver(system string) bool { return system == embedded || system == report.Machine }

// estimate returns the approximate duration of the step on an otherwise idle machine.
func (s step) estimate(system string) time.Duration {
	d := s.spec.Warmup + s.spec.Duration + 300*time.Millisecond
	switch {
	case s.action == freezeLeader && system == report.ZooKeeper:
		return 15 * time.Second
	case s.action == restartAll || s.action == catchUp:
		return 10 * time.Second
	case s.action == killLeader || s.action == freezeLeader:
		return 3500 * time.Millisecond
	case s.spec.Kind == "populate":
		return 25 * time.Second
	case s.spec.Kind == "many-watchers":
		return time.Minute
	case s.spec.Kind == "watchers":
		return d + 8*time.Second
	case s.spec.Keys == million:
		return d + 4*time.Second
	}
	return d
}

// estimate returns the approximate duration of one round of the group with one system.
func (g group) estimate(system string) time.Duration {
	d := 1500 * time.Millisecond // for starting the servers
	if system == report.ZooKeeper {
		d = 4 * time.Second
	}
	warm := runsInDriver(system)
	for _, s := range g.steps(system) {
		d += s.estimate(system)
		if !warm && s.action != measureIdle {
			warm = true
			for _, spec := range g.warmup(system) {
				d += spec.Duration
			}
		}
	}
	return d
}

// estimateRound returns the approximate duration of one round of the group with all its systems.
func (g group) estimateRound() (d time.Duration) {
	for _, system := range g.systems {
		d += g.estimate(system)
	}
	return d
}

// estimate returns the approximate duration of the plan.
func (p plan) estimate() (d time.Duration) {
	for _, g := range p.groups {
		if g.once {
			d += g.estimateRound()
		} else {
			d += time.Duration(p.rounds) * g.estimateRound()
		}
	}
	return d
}
