package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/report"
)

const (
	strongRoot   = "/bench"        // Strata's default routes put this path in the strong tier
	readonlyRoot = "/config/bench" // and this path in the readonly tier, which reads locally

	valueSize    = 100
	keyCount     = 10_000
	watcherCount = 10_000
	million      = 1_000_000
	jobCallers   = 64 // in the workloads with a new lock per job
	wanKeyCount  = 4  // few, because each setup request takes several round trips
	wanRoundTrip = 50 * time.Millisecond
	wanTraffic   = 100   // writes per second, and as many reads, beside each workload with distant members
	offeredLoad  = 4_000 // writes per second: about half of ZooKeeper's maximum on two cores

	zoneRoundTrip   = time.Millisecond      // between members with cloud disks
	regionRoundTrip = 80 * time.Millisecond // between distant members with cloud disks

	shortBurst = 250 * time.Millisecond // for one client on a fast disk
	longBurst  = 500 * time.Millisecond

	rampUp     = 300 * time.Millisecond  // unmeasured time at the start of each workload
	idleSettle = 1500 * time.Millisecond // time for startup work to finish
)

// workloads builds the steps and groups of the plans.
type workloads struct {
	duration  time.Duration // of one throughput measurement
	znodes    int           // the size of the large tree
	watchers  int           // the sessions of the fan-out
	failovers int           // trials for each signal
	restarts  int           // trials of the catch-up, and of the restart
}

// defaultGroups returns the groups whose results make up RESULTS.md.
func (w workloads) defaultGroups() []group {
	all := []string{report.Strata, report.ZooKeeper, report.Etcd}
	zk := []string{report.Strata, report.ZooKeeper}
	return []group{
		{name: "three members", members: 3, interleaved: true, systems: all, steps: w.threeMembers,
			jitWarmup: []load.Spec{lockWarmup(), watchWarmup()}},
		{name: "Go API", members: 3, interleaved: true, embedded: true,
			systems: []string{report.Strata}, steps: w.goLock},
		{name: "agent", members: 3, agents: 1, interleaved: true, systems: []string{report.Strata},
			steps: w.agent},
		{name: "one client", members: 3, agents: 1, inBursts: true, systems: all,
			steps: w.oneClient},
		{name: "cloud disks", members: 3, roundTrip: zoneRoundTrip, slowDisks: true, inBursts: true,
			systems: all, steps: w.cloudDisks},
		{name: "failover", members: 3, once: true, systems: all, steps: w.failover},
		{name: "one million znodes", members: 3, admin: true, once: true, indivisible: true,
			noWarmup: true, systems: zk, steps: w.millionZnodes},
		{name: "50 ms between members", members: 3, roundTrip: wanRoundTrip, once: true,
			systems: zk, steps: w.wan},
	}
}

// slowGroups returns the groups that only the full plan runs.
func (w workloads) slowGroups() []group {
	all := []string{report.Strata, report.ZooKeeper, report.Etcd}
	zk := []string{report.Strata, report.ZooKeeper}
	return []group{
		{name: "TLS", members: 3, tls: true, systems: all, steps: w.tls},
		{name: "one member", members: 1, systems: []string{report.Strata, report.Etcd},
			steps: func(string) []step { return []step{w.idle("idle-1")} }},
		{name: "standalone", members: 1, systems: all, steps: w.standalone},
		{name: "other operations", members: 3, systems: zk, steps: w.otherOperations,
			jitWarmup: []load.Spec{lockWarmup()}},
		{name: "16 clients", members: 3, roundTrip: zoneRoundTrip, slowDisks: true, inBursts: true,
			systems: all, steps: w.sixteenClients},
		{name: "80 ms between members", members: 3, roundTrip: regionRoundTrip, slowDisks: true,
			inBursts: true, systems: all, steps: w.distantDisks},
		{name: "overload", members: 3, indivisible: true, systems: zk, steps: w.overload},
		{name: "Go API operations", members: 3, embedded: true,
			systems: []string{report.Strata, report.Etcd}, steps: w.goOperations},
		{name: "snapshots", members: 1, once: true, systems: all, steps: w.snapshots},
		{name: "97,500 watchers", members: 5, once: true, systems: zk, steps: manyWatchers,
			jitWarmup: []load.Spec{watchWarmup()}},
		{name: "local reads", members: 1, once: true, embedded: true,
			systems: []string{report.Strata, report.Machine}, steps: w.localReads},
		{name: "floors", members: 3, once: true, systems: []string{report.Machine},
			steps: w.floors},
	}
}

// comparisonGroups returns the groups of the compare command: those that run by default, and those
// that only -only selects.
func (w workloads) comparisonGroups() (standard, optional []group) {
	for _, g := range w.defaultGroups() {
		if g.once {
			optional = append(optional, g.onBothBuilds())
		} else {
			standard = append(standard, g.onBothBuilds())
		}
	}
	for _, g := range w.slowGroups() {
		if slices.Contains(g.systems, report.Strata) {
			optional = append(optional, g.onBothBuilds())
		}
	}
	return standard, optional
}

// onBothBuilds returns a group that runs Strata's steps on the baseline and on the working tree. It
// uses bursts, unless the steps are trials, depend on each other or start their own members.
func (g group) onBothBuilds() group {
	steps := g.steps
	g.systems = []string{report.Baseline, report.Strata}
	g.steps = func(string) []step { return steps(report.Strata) }
	g.interleaved, g.inBursts = false, !g.once && !g.indivisible && !g.embedded
	return g
}

func lockWarmup() load.Spec {
	return load.Spec{Kind: "locks", Root: strongRoot, Sessions: 64, Locks: 16,
		Duration: 2 * time.Second}
}

func watchWarmup() load.Spec {
	return load.Spec{Kind: "watchers", Root: strongRoot, Sessions: 1000, Rounds: 30, Size: valueSize}
}

func (w workloads) idle(name string) step {
	return step{name: name, action: measureIdle, burst: 2 * w.duration,
		spec: load.Spec{Warmup: idleSettle, Duration: 2 * w.duration}}
}

// closedLoop returns a step in which each session keeps depth requests in flight. Its name is
// prefix, op and the load, as in "tls-set-64x32".
func (w workloads) closedLoop(prefix, op string, sessions, depth int) step {
	root := strongRoot
	if op == "local" {
		root = readonlyRoot
	}
	return step{name: fmt.Sprintf("%s%s-%dx%d", prefix, op, sessions, depth), spec: load.Spec{
		Kind: "closed", Op: op, Root: root, Sessions: sessions, Depth: depth, Keys: keyCount,
		Size: valueSize, Warmup: rampUp, Duration: w.duration,
	}, burst: longBurst}
}

func (w workloads) lockRecipe(name string, clients, locks int) step {
	return step{name: name, spec: load.Spec{Kind: "locks", Root: strongRoot, Sessions: clients,
		Locks: locks, Warmup: rampUp, Duration: w.duration}, burst: longBurst}
}

// newLocks returns a step in which jobCallers callers share the given number of sessions, and
// acquire a new lock for each job.
func (w workloads) newLocks(sessions int) step {
	depth := jobCallers / sessions
	return step{name: fmt.Sprintf("lock-new-%dx%d", sessions, depth), spec: load.Spec{
		Kind: "new-locks", Root: strongRoot, Sessions: sessions, Depth: depth, Warmup: rampUp,
		Duration: w.duration,
	}, burst: longBurst}
}

// threeMembers starts with the idle measurement, which needs a fresh cluster.
func (w workloads) threeMembers(system string) (steps []step) {
	// A new JVM is busy compiling, so its idle CPU use would be misleading.
	if system != report.ZooKeeper {
		steps = append(steps, w.idle("idle-3"))
	}
	steps = append(steps,
		w.closedLoop("", "set", 64, 32), w.closedLoop("", "get", 64, 32),
		w.closedLoop("", "set", 100, 1), w.closedLoop("", "get", 100, 1),
		w.lockRecipe("lock-recipe", 16, 1), w.newLocks(jobCallers))
	// The Go client is compared with the faster of a peer's two configurations.
	if system != report.Strata {
		steps = append(steps, w.newLocks(1))
	}
	if system == report.Etcd {
		return steps // the etcd driver has none of the remaining workloads
	}
	paced := w.closedLoop("", "set", 16, 0)
	paced.name, paced.spec.Kind, paced.spec.Rate = "write-p99", "paced", offeredLoad
	return append(steps, paced, w.closedLoop("", "mixed-watch", 64, 32),
		step{name: "connect", spec: load.Spec{Kind: "connect", Sessions: 64, Warmup: rampUp,
			Duration: w.duration}, burst: longBurst},
		step{name: "watchers-fanout", spec: load.Spec{Kind: "watchers", Root: strongRoot,
			Sessions: w.watchers, Rounds: 5, Size: valueSize}})
}

func (w workloads) agent(string) []step {
	goClient := func(name, kind string, callers int) step {
		return step{name: name, goClient: true, spec: load.Spec{Kind: kind, Sessions: callers,
			Keys: keyCount, Size: valueSize, Duration: w.duration,
			Warmup: time.Second, // the agent starts with the driver
		}, burst: longBurst}
	}
	steps := []step{
		w.idle("agent-idle"),
		w.closedLoop("agent-", "set", 64, 32), w.closedLoop("agent-", "get", 64, 32),
		goClient("agent-go-set", "write", 64*32), goClient("agent-go-get", "read", 64*32),
		// This step is last, because the members delete its locks in the background.
		goClient("lock-new-go", "new-locks", jobCallers),
	}
	for i := range steps {
		steps[i].viaAgent = true
	}
	return steps
}

// oneClient returns sequential writes and reads at a follower, and for Strata also at an agent.
func (w workloads) oneClient(system string) (steps []step) {
	for _, op := range []string{"set", "get"} {
		s := w.closedLoop("", op, 1, 1)
		s.burst, s.spec.Warmup = shortBurst, rampUp/2
		if op == "set" {
			s.spec.Duration *= 2 // a p99 needs thousands of samples
		}
		steps = append(steps, s)
		if system == report.Strata {
			s.name, s.alternatesWith, s.viaAgent = "agent-"+s.name, s.name, true
			steps = append(steps, s)
		}
	}
	return steps
}

// cloudDisk describes a network disk, and the writes that keep it busy.
type cloudDisk struct {
	prefix string // of the names of its workloads
	fsync  time.Duration
	writes float64 // per second
}

var (
	fastCloudDisk = cloudDisk{"disk2-", 2 * time.Millisecond, 300}
	slowCloudDisk = cloudDisk{"disk10-", 10 * time.Millisecond, 100}
)

// diskWrites returns a step in which each client sends one write at a time. The delay makes such
// results steady, so a measurement can be shorter than others.
func (w workloads) diskWrites(d cloudDisk, clients int) step {
	s := w.closedLoop(d.prefix, "set", clients, 1)
	s.fsyncDelay, s.spec.Duration = d.fsync, w.duration*3/5
	return s
}

// busyDisk returns the writes of one client beside other writes, at the leader and at a follower.
func (w workloads) busyDisk(d cloudDisk) []step {
	follower := w.diskWrites(d, 1)
	follower.name = d.prefix + "busy-follower"
	follower.spec.Kind, follower.spec.Rate, follower.spec.Pause = "probe", d.writes, d.fsync
	follower.spec.Duration = w.duration // the latency varies with the time of arrival
	leader := follower
	leader.name, leader.atLeader = d.prefix+"busy-leader", true
	return []step{leader, follower}
}

// cloudDisks starts with the heaviest workload, during which the JVM finishes compiling.
func (w workloads) cloudDisks(string) (steps []step) {
	for _, d := range []cloudDisk{fastCloudDisk, slowCloudDisk} {
		steps = append(steps, w.diskWrites(d, 100), w.diskWrites(d, 1))
		steps = append(steps, w.busyDisk(d)...)
	}
	return steps
}

func (w workloads) sixteenClients(string) []step {
	return []step{w.diskWrites(fastCloudDisk, 16), w.diskWrites(slowCloudDisk, 16)}
}

// distantDisks uses long bursts, because a write takes up to 200 ms.
func (w workloads) distantDisks(string) []step {
	d := slowCloudDisk
	d.prefix = "far-" + d.prefix
	steps := append(w.busyDisk(d), w.diskWrites(d, 100))
	for i := range steps {
		s := &steps[i]
		s.burst = max(w.duration, 2*time.Second)
		s.spec.Keys, s.spec.Warmup, s.spec.Duration = wanKeyCount, 4*rampUp, s.burst
	}
	return steps
}

// wan returns the requests of one client whose member is far from the other members, beside
// background traffic. That member is a follower, unless the step's name says otherwise.
func (w workloads) wan(string) []step {
	readonlyLock := w.lockRecipe("wan-lock-readonly", 1, 1)
	readonlyLock.spec.Root = readonlyRoot
	steps := []step{
		w.closedLoop("wan-", "set", 1, 1), w.closedLoop("wan-", "get", 1, 1),
		w.closedLoop("wan-", "local", 1, 1), w.lockRecipe("wan-lock-strong", 1, 1), readonlyLock,
	}
	for _, library := range []string{kazoo, curator} {
		spec := load.Spec{Kind: "library-lock", Root: readonlyRoot, Warmup: rampUp}
		steps = append(steps,
			step{name: "wan-" + library + "-follower", spec: spec, library: library},
			step{name: "wan-" + library + "-leader", spec: spec, library: library, atLeader: true})
	}
	for i := range steps {
		steps[i].spec.Background = wanTraffic
		steps[i].spec.Keys, steps[i].spec.Duration = wanKeyCount, max(w.duration, time.Second)
	}
	return steps
}

func (w workloads) tls(string) []step {
	return []step{
		w.closedLoop("tls-", "set", 64, 32), w.closedLoop("tls-", "get", 64, 32),
		w.closedLoop("tls-", "set", 1, 1),
	}
}

func (w workloads) goLock(string) []step {
	s := w.lockRecipe("lock-go", 16, 1)
	s.spec.Kind = "lock"
	return []step{s}
}

// failover returns the trials for each signal. ZooKeeper gets at most three SIGSTOP trials, because
// it waits for a fixed timeout of ten seconds.
func (w workloads) failover(system string) []step {
	spec := load.Spec{Kind: "failover", Root: strongRoot}
	kill := step{name: "failover-sigkill", spec: spec, action: killLeader}
	freeze := step{name: "failover-sigstop", spec: spec, action: freezeLeader}
	freezes := w.failovers
	if system == report.ZooKeeper {
		freezes = min(freezes, 3)
	}
	return append(trials(kill, w.failovers), trials(freeze, freezes)...)
}

func trials(s step, n int) []step { return slices.Repeat([]step{s}, n) }

// floors returns the workloads that measure lower bounds without Strata.
func (w workloads) floors(string) []step {
	floor := func(name, kind string, callers int) step {
		return step{name: name, spec: load.Spec{Kind: kind, Sessions: callers, Size: valueSize,
			Warmup: rampUp, Duration: w.duration}}
	}
	return []step{
		{name: "floor-raft-idle",
			spec: load.Spec{Kind: "raft-idle", Warmup: idleSettle, Duration: 2 * w.duration}},
		floor("floor-fsync", "flush", 1), floor("floor-echo", "echo", 1),
		floor("floor-raft-1", "raft", 1), floor("floor-raft-2048", "raft", 2048),
	}
}

func (w workloads) standalone(string) []step {
	return []step{
		w.closedLoop("standalone-", "set", 64, 32), w.closedLoop("standalone-", "local", 64, 32),
	}
}

func (w workloads) otherOperations(string) []step {
	return []step{
		w.closedLoop("", "set", 16, 16), w.closedLoop("", "set", 4, 512),
		w.closedLoop("", "create", 16, 16), w.closedLoop("", "mixed", 64, 32),
		w.closedLoop("", "local", 64, 32), w.lockRecipe("lock-recipe-64x16", 64, 16),
		w.closedLoop("", "local", 1, 1),
	}
}

func (w workloads) overload(string) []step {
	peak, over := w.closedLoop("overload-", "set", 64, 32), w.closedLoop("", "set", 16, 0)
	over.name, over.overloads = "overload", peak.name
	over.spec.Kind, over.spec.Duration = "overload", 2*w.duration
	return []step{peak, over}
}

// manyWatchers opens as many sessions as five members can hold with 20,000 open files each.
func manyWatchers(string) []step {
	return []step{{name: "watchers-97500", spec: load.Spec{Kind: "many-watchers", Root: strongRoot,
		Sessions: 97_500, Rounds: 2, Size: valueSize}}}
}

func (w workloads) goOperations(system string) []step {
	watch := step{name: "go-watch", spec: load.Spec{Kind: "watch", Sessions: watcherCount,
		Rounds: 5, Keys: keyCount, Size: valueSize}}
	if system == report.Etcd {
		return []step{watch} // the other results are compared with etcd's set and get workloads
	}
	call := func(kind string, callers int) step {
		return step{name: fmt.Sprintf("go-%s-%d", kind, callers), spec: load.Spec{Kind: kind,
			Sessions: callers, Keys: keyCount, Size: valueSize, Warmup: rampUp,
			Duration: w.duration}}
	}
	return []step{call("write", 2048), call("write", 1), call("read", 2048), watch}
}

// millionZnodes needs a follower without the znodes for each catch-up trial. ZooKeeper's follower
// gets its old data directory back, which saves a minute per trial. Strata refuses to serve from an
// older copy of a directory, so its cluster is populated again.
func (w workloads) millionZnodes(system string) []step {
	fill := load.Spec{Kind: "populate", Root: strongRoot, Keys: w.znodes, Size: valueSize}
	recovery := fill
	recovery.Kind = "recover"
	memory := step{name: "million-memory", spec: fill, action: populate}
	follower := step{name: "million-catch-up", spec: recovery, action: catchUp}
	restarts := trials(step{name: "million-restart", spec: recovery, action: restartAll}, w.restarts)
	if system == report.ZooKeeper {
		return slices.Concat([]step{memory}, trials(follower, w.restarts), restarts)
	}
	return append(slices.Repeat([]step{memory, follower}, w.restarts), restarts...)
}

func (w workloads) snapshots(string) []step {
	// The writes last long enough for every system to take a snapshot.
	write := w.closedLoop("snapshot-", "set", 16, 16)
	write.spec.Keys, write.spec.Duration = million, 3*w.duration
	return []step{write}
}

func (w workloads) localReads(system string) []step {
	s := step{name: "go-local", spec: load.Spec{Kind: "local", Sessions: 1, Keys: million,
		Size: valueSize, Duration: 2 * w.duration}}
	if system == report.Machine {
		s.name, s.spec.Kind = "floor-map", "map"
	}
	return []step{s}
}
