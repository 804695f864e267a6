package strong

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

const (
	consensusRounds = 4
	// recoveryLimit is the fake time that the cluster may take to converge after the faults end.
	recoveryLimit = time.Minute
	// aftermath is how long a seed continues after its first violation, to report the consequences.
	aftermath = 500 * time.Millisecond
)

// consensusRun is the simulation of one seed. It must be used in a synctest bubble.
type consensusRun struct {
	cluster  *faultCluster
	monitor  *consensusMonitor
	injector *faultInjector
	ctx      context.Context // canceled after the first violation
	logs     string          // the members' logs at the first violation
	clients  sync.WaitGroup
	// verifiedWrites is the number of acknowledged writes that checkFinalState has looked up.
	verifiedWrites int
	savedReads     map[string]int // by subject of package savedreads

	mu           sync.Mutex
	writes       int                   // guarded by mu
	acknowledged map[string]tiers.Zxid // by path; guarded by mu
}

// newConsensusRun derives a cluster from the seed. timing adds to its own latencies of up to 4 ms.
func newConsensusRun(t *testing.T, seed uint64, timing faults.Timing) *consensusRun {
	ctx, cancel := context.WithCancel(t.Context())
	x := &consensusRun{ctx: ctx, acknowledged: make(map[string]tiers.Zxid)}
	x.injector = &faultInjector{seed: seed, write: x.startWrite}
	x.monitor = &consensusMonitor{inject: x.injector.inject, onViolation: func() {
		x.logs = x.cluster.logs.String()
		time.AfterFunc(aftermath, cancel)
	}}

	r := x.injector.newRand("cluster")
	size := []int{3, 3, 3, 3, 4, 5, 5, 5}[r.IntN(8)]
	interval := logUniform(r, 100*time.Millisecond, 3*time.Second)
	threshold, trailing := uint64(2+r.IntN(30)), uint64(1)<<r.IntN(6)
	batch := []int{8, 64}[r.IntN(2)] // the limits of transport.EntriesAtOnce
	c := newFaultCluster(t, seed, size, func(cfg *Config) {
		cfg.tune = func(rc *raft.Config) {
			rc.SnapshotInterval, rc.SnapshotThreshold = interval, threshold
			rc.TrailingLogs, rc.MaxAppendEntries = trailing, batch
		}
		open, disk := cfg.Stores, x.cluster.Disk(cfg.Name)
		cfg.Stores = func() (*Stores, error) {
			// The previous process has exited, so its abandoned writes cannot complete later.
			disk.Crash(simdisk.TailKept)
			return open()
		}
	})
	c.fastRestarts = true
	// Constant but distinct latencies make simultaneous events rare. The seed cannot control the
	// order of those.
	latencies := make(map[[2]string]time.Duration)
	for i, m := range c.members {
		m.disk = simdisk.New(seed*16+uint64(i), logUniform(r, 200*time.Microsecond, 4*ms))
		m.disk.AddLatency(timing.Fsync(m.ip))
		for _, peer := range c.members {
			distance, _ := timing.Link(m.ip, peer.ip)
			latencies[[2]string{m.name, peer.name}] = distance + logUniform(r, 100*time.Microsecond, 4*ms)
		}
	}
	x.cluster, x.injector.cluster, x.injector.tracef = c, c, x.monitor.tracef
	x.monitor.attach(c, func(from, to string) time.Duration {
		return latencies[[2]string{from, to}]
	})
	x.monitor.tracef(
		"%d members, snapshots after %d entries and %v, %d trailing entries, batches of %d, plus %v",
		size, threshold, interval, trailing, batch, timing,
	)
	return x
}

// run forms the cluster, injects the faults and checks the final state. The caller must stop the
// cluster.
func (x *consensusRun) run() {
	defer x.clients.Wait()
	ctx, cancel := context.WithTimeout(x.ctx, recoveryLimit)
	defer cancel()
	if err := x.cluster.form(ctx); err != nil {
		x.monitor.failf(convergence, "cannot form the cluster: %v", err)
	}
	for round := 1; round <= consensusRounds && x.ctx.Err() == nil; round++ {
		r := x.injector.newRand(fmt.Sprint("round ", round))
		x.runRound(r)
		if round == consensusRounds || r.IntN(3) == 0 {
			x.awaitCatchUp()
		}
	}
	if x.ctx.Err() == nil {
		x.checkFinalState()
	}
	// An outage costs as much as all rounds. It needs the voters that checkFinalState has restored.
	if r := x.injector.newRand("outage"); r.IntN(4) == 0 && x.ctx.Err() == nil {
		x.runOutage(r)
	}
}

// runRound injects faults by one random set of rules and events. Each round omits most kinds of
// faults, so that the remaining ones interact often.
func (x *consensusRun) runRound(r *rand.Rand) {
	ctx, cancel := context.WithTimeout(x.ctx, logUniform(r, 2*time.Second, 5*time.Second))
	defer x.injector.endRound()
	defer cancel()
	focus := faultFocuses[r.IntN(len(faultFocuses))]
	weights := focus.eventWeights(r)
	rules := make([]faultRule, 2+r.IntN(6))
	for i := range rules {
		rules[i] = newFaultRule(r, focus, x.cluster.Members())
	}
	eventGap := logUniform(r, 20*ms, 400*ms)
	var writeGap time.Duration // 0 in a quiet round
	if r.IntN(3) > 0 {
		writeGap = logUniform(r, 15*ms, 500*ms)
	} else {
		weights[eventWrite] = 0
		rules = slices.DeleteFunc(rules, func(rule faultRule) bool {
			return rule.event == eventWrite
		})
	}
	x.monitor.tracef("ROUND on %s with %d rules, an event every %v and a write every %v",
		focus.name, len(rules), eventGap, writeGap)
	x.injector.beginRound(ctx, rules)

	var load sync.WaitGroup
	defer load.Wait()
	if source := forkRand(r); writeGap > 0 {
		load.Go(func() { x.generateLoad(ctx, source, writeGap) })
	}
	for pause(ctx, time.Duration(r.ExpFloat64()*float64(eventGap))) {
		event := clusterEvent(pickWeighted(r, weights))
		x.injector.startEvent(ctx, forkRand(r), event, x.cluster.Leader())
	}
}

// forkRand returns an independent random source that is seeded from r.
func forkRand(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), r.Uint64())) }

// generateLoad writes through random members, with the given mean gap, until ctx is canceled.
func (x *consensusRun) generateLoad(ctx context.Context, r *rand.Rand, gap time.Duration) {
	names := x.cluster.Members()
	for pause(ctx, time.Duration(r.ExpFloat64()*float64(gap))) {
		x.startWrite(names[r.IntN(len(names))])
	}
}

// startWrite creates a new znode through a member, in the background.
func (x *consensusRun) startWrite(member string) {
	x.clients.Go(func() {
		ctx, cancel := context.WithTimeout(x.ctx, 2*time.Second)
		defer cancel()
		if tier := x.cluster.member(member).currentTier(); tier != nil {
			x.write(ctx, tier) // the faults may make it fail
		}
	})
}

// write creates a new znode, and records it if the write is acknowledged. The size of the data
// varies, so that different writes result in different state digests.
func (x *consensusRun) write(ctx context.Context, tier *Tier) error {
	x.mu.Lock()
	x.writes++
	op := create(fmt.Sprint("/w", x.writes), strings.Repeat("x", x.writes%61), tiers.Persistent)
	x.mu.Unlock()
	receipt, err := tiers.Do(ctx, tier, tiers.Txn{Ops: []tiers.Op{op}})
	// The goroutines of a crashed process keep running, and its disk writes appear to succeed.
	if err == nil && !x.monitor.hasCrashed(tier) {
		x.mu.Lock()
		x.acknowledged[op.Path] = receipt.Zxid
		x.mu.Unlock()
		x.monitor.tracef("%s acknowledges %s with zxid %v", tier.cfg.Name, op.Path, receipt.Zxid)
	}
	return err
}

// await polls until done returns true. After recoveryLimit, it reports a violation.
func (x *consensusRun) await(goal string, done func() bool) {
	ctx, cancel := context.WithTimeout(x.ctx, recoveryLimit)
	defer cancel()
	defer x.monitor.muteTrace(false)
	for start := time.Now(); !done(); {
		x.monitor.muteTrace(time.Since(start) > 200*ms)
		if pause(ctx, 50*ms) {
			continue
		}
		if x.ctx.Err() == nil {
			x.monitor.failf(convergence, "%v without faults did not suffice to %s:%s",
				recoveryLimit, goal, x.describeMembers())
			<-x.ctx.Done()
		}
		return
	}
}

func (x *consensusRun) describeMembers() string {
	var b strings.Builder
	for _, m := range x.cluster.members {
		tier := m.currentTier()
		if tier == nil {
			fmt.Fprintf(&b, "\n%s does not start", m.name)
			continue
		}
		s := tier.Status()
		fmt.Fprintf(&b,
			"\n%s: %s, leader %q, term %d, last %d, commit %d, applied %d, voters %v %s",
			m.name, s.State, s.Leader, s.Term, s.LastIndex, s.CommitIndex, s.Applied,
			votersOf(tier.configuration()), s.Disk)
	}
	return b.String()
}

// awaitCatchUp waits, without new writes, until a leader has committed its whole log and every
// member of its configuration has applied it.
func (x *consensusRun) awaitCatchUp() {
	x.monitor.tracef("QUIET until all members have caught up")
	c := x.cluster
	x.await("catch up without writes", func() bool {
		name := c.Leader()
		if name == "" || slices.ContainsFunc(c.members, func(m *faultMember) bool {
			return m.currentTier() == nil
		}) {
			return false
		}
		leader := c.member(name).currentTier().Status()
		return leader.CommitIndex == leader.LastIndex &&
			!slices.ContainsFunc(leader.Servers, func(s Server) bool {
				return c.member(s.Name).currentTier().Status().Applied != leader.LastIndex
			})
	})
}

// checkFinalState makes all members voters again. It checks that each of them accepts a write, and
// that all have the same tree, which contains every acknowledged write.
func (x *consensusRun) checkFinalState() {
	c := x.cluster
	x.clients.Wait()
	x.await("finish the membership changes", func() bool { return c.pendingChanges.Load() == 0 })
	for _, m := range c.members {
		x.await("promote "+m.name, func() bool { return c.vote(m.name, true) })
	}
	for _, m := range c.members {
		x.await("write through "+m.name, func() bool { return x.write(x.ctx, m.currentTier()) == nil })
	}
	x.awaitCatchUp()
	if x.ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(x.ctx, recoveryLimit)
	defer cancel()
	switch err := c.agree(ctx); {
	case errors.Is(err, errTreesDiffer):
		x.monitor.failf(stateMachineSafety, "%v", err)
	case err != nil:
		if x.ctx.Err() == nil {
			x.monitor.failf(convergence, "%v", err)
		}
		return // a member that lags may lack acknowledged writes
	}
	x.verifiedWrites = len(x.acknowledged)
	for _, m := range c.members {
		tier := m.currentTier()
		x.await("clear the disk error of "+m.name, func() bool { return tier.DiskErr() == nil })
		for _, path := range slices.Sorted(maps.Keys(x.acknowledged)) {
			v, err := tier.ReadLocal(tiers.Query{Path: path, Want: tiers.WantData, Caller: super})
			if want := x.acknowledged[path]; err != nil || v.Stat.Czxid != want {
				x.monitor.failf(acknowledgedWrites, "read of %s on %s = zxid %v, %v; want zxid %v",
					path, m.name, v.Stat.Czxid, err, want)
			}
		}
	}
}
