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

// action is what the runner does during a step.
type action int

const (
	drive        action = iota // only run the driver
	measureIdle                // measure CPU use without clients; no driver runs
	restartAll                 // kill and restart all members, then time the first write
	populate                   // stop a follower, then create znodes on the other members
	catchUp                    // start that follower with its old data, then time a write through it
	killLeader                 // send SIGKILL to the leader while a client writes
	freezeLeader               // send SIGSTOP to the leader while a client writes
)

// step is one workload on one system.
type step struct {
	name   string
	spec   load.Spec
	action action
	// goClient selects a driver that uses agent.Open instead of the ZooKeeper protocol.
	goClient bool
	library  string // the client library whose driver runs the workload, if any
	atLeader bool   // a single client uses the leader instead of a follower
	viaAgent bool   // clients connect to the agents instead of the members
	// fsyncDelay is added to each fsync. It requires a group with slowDisks.
	fsyncDelay time.Duration
	// burst is the length of one burst. If it is zero, the step cannot be divided.
	burst time.Duration
	// alternatesWith names the step whose bursts alternate with those of this one, if any.
	alternatesWith string
	// If overloads is set, the offered load is twice the throughput of that earlier step.
	overloads string
}

// group is a sequence of workloads that run on the same cluster.
type group struct {
	name      string
	members   int
	agents    int // Strata agents, for the steps with viaAgent
	tls       bool
	roundTrip time.Duration // latency added between members
	slowDisks bool          // steps can delay fsyncs
	admin     bool          // Strata members have an admin listener
	embedded  bool          // Strata members run inside the driver process
	systems   []string
	steps     func(system string) []step

	// Interleaved groups run first and alternate their rounds, so that a row can pair the results
	// of two groups. At most one of them has ZooKeeper, whose warm cluster serves all rounds.
	interleaved bool
	// inBursts runs all systems at the same time, on one cluster each for all rounds. See runBursts.
	inBursts bool

	once        bool        // the group has only one round
	indivisible bool        // the steps depend on each other, so -only selects all or none
	noWarmup    bool        // the group's results must not depend on earlier load
	jitWarmup   []load.Spec // additional warm-up workloads for ZooKeeper's JIT compiler
}

// plan is the schedule of a run. In each of its rounds, a group runs its systems one at a time,
// unless it is measured in bursts.
type plan struct {
	groups []group
	rounds int
	limit  time.Duration // if not zero, groups that would finish later are skipped
}

// groupRound is one round of one group, or all rounds of a group that is measured in bursts.
type groupRound struct {
	group
	round int // in bursts, the number of rounds
}

// schedule returns the rounds of all groups in the order in which they run.
func (p plan) schedule() (rounds []groupRound) {
	for round := 1; round <= p.rounds; round++ {
		for _, g := range p.groups {
			if g.interleaved {
				rounds = append(rounds, groupRound{g, round})
			}
		}
	}
	for _, g := range p.groups {
		if g.inBursts {
			rounds = append(rounds, groupRound{g, p.rounds})
			continue
		}
		for round := 1; round <= p.rounds; round++ {
			if !g.interleaved && (round == 1 || !g.once) {
				rounds = append(rounds, groupRound{g, round})
			}
		}
	}
	return rounds
}

// newPlan returns the plan of a mode with the command-line options applied.
func newPlan(mode string, o options) (plan, error) {
	w := workloads{duration: cmp.Or(o.duration, 2500*time.Millisecond), znodes: million,
		watchers: watcherCount, failovers: 5, restarts: 3}
	p := plan{rounds: 3, limit: o.limit}
	var optional []group // for the patterns of -only that match none of p.groups
	switch mode {
	case modeDefault:
		p.groups = w.defaultGroups()
	case modeFull:
		p.groups = append(w.defaultGroups(), w.slowGroups()...)
	case modeQuick:
		p.rounds = 1
		p.groups = slices.DeleteFunc(w.defaultGroups(), func(g group) bool { return g.once })
	case modeSmoke:
		w = workloads{duration: cmp.Or(o.duration, 200*time.Millisecond), znodes: 2000,
			watchers: 100, failovers: 1, restarts: 2}
		p.rounds, p.groups = 1, w.defaultGroups()
		for i := range p.groups {
			p.groups[i].noWarmup = true
		}
	case modeCompare:
		w.duration = cmp.Or(o.duration, time.Second)
		p.groups, optional = w.comparisonGroups()
	}
	p.rounds = cmp.Or(o.rounds, p.rounds)
	if o.only == "" {
		return p, nil
	}
	all, patterns := p.groups, strings.Split(o.only, ",")
	unmatched := slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool {
		return len(selectWorkloads(all, pattern)) > 0
	})
	p.groups = append(selectWorkloads(all, patterns...), selectWorkloads(optional, unmatched...)...)
	if len(p.groups) == 0 {
		return p, fmt.Errorf("-only %q matches no workload; the workloads are %s", o.only,
			strings.Join(workloadNames(slices.Concat(all, optional)), ", "))
	}
	return p, nil
}

// selectWorkloads reduces groups to the steps whose name contains one of the patterns, or whose
// group's name equals one. It drops the systems and groups that have no step left.
func selectWorkloads(groups []group, patterns ...string) []group {
	var selected []group
	for _, g := range groups {
		matches := func(s step) bool {
			return slices.ContainsFunc(patterns, func(pattern string) bool {
				return pattern == g.name || pattern != "" && strings.Contains(s.name, pattern)
			})
		}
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

// distant reports whether the delay between members dominates every request.
func (g group) distant() bool { return g.roundTrip >= wanRoundTrip }

// runsInDriver reports whether the system runs inside the driver process instead of as a cluster.
func (g group) runsInDriver(system string) bool {
	return system == report.Machine || g.embedded && system != report.Etcd
}

// reusesCluster reports whether the rounds of the group share one cluster of the system. Warming up
// a JVM takes minutes, and an idle one uses little CPU time while the other systems run.
func (g group) reusesCluster(system string) bool {
	return g.interleaved && system == report.ZooKeeper
}

// estimate returns the approximate duration of the step on an idle machine with two cores.
func (s step) estimate(system string) time.Duration {
	seconds := func(zookeeper, others time.Duration) time.Duration {
		if system == report.ZooKeeper {
			return zookeeper * time.Second
		}
		return others * time.Second
	}
	setup := 100*time.Millisecond + 10*s.fsyncDelay // of the driver and its sessions
	d := s.spec.Warmup + s.spec.Duration + setup
	switch {
	case s.action == freezeLeader:
		return seconds(16, 4)
	case s.action == killLeader:
		return seconds(6, 4)
	case s.action == populate:
		return seconds(60, 22)
	case s.action == catchUp:
		return seconds(15, 7)
	case s.action == restartAll:
		return seconds(38, 5)
	case s.spec.Kind == "many-watchers":
		return time.Minute
	case s.spec.Kind == "watchers":
		return seconds(18, 8)
	case s.library != "":
		return d + 2*time.Second
	case s.spec.Keys == million:
		return d + 4*time.Second
	}
	return d
}

// estimateSystem returns the approximate duration of the round with one system.
func (g groupRound) estimateSystem(system string) (d time.Duration) {
	steps := g.steps(system)
	for _, s := range steps {
		d += s.estimate(system)
	}
	if g.inBursts {
		d = 0
		for _, s := range steps {
			n, burst := s.bursts()
			d += time.Duration(n*g.round) * burst.estimate(system)
		}
	}
	if g.round > 1 && g.reusesCluster(system) {
		return d
	}
	d += 2 * time.Second // for starting the servers
	if g.runsInDriver(system) {
		return d
	}
	for _, spec := range g.warmup(system) {
		d += step{spec: spec}.estimate(system)
	}
	for _, s := range steps {
		if g.awaitsCompiler(system, s) {
			d += typicalCompilerWait
		}
	}
	return d
}

// estimate returns the approximate duration of the round with all systems.
func (g groupRound) estimate() (d time.Duration) {
	for _, system := range g.systems {
		d += g.estimateSystem(system)
	}
	return d
}

// estimate returns the approximate duration of the plan.
func (p plan) estimate() (d time.Duration) {
	for _, g := range p.schedule() {
		d += g.estimate()
	}
	return d
}
