//go:build long

package strong

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// injectedBug describes an injected bug, the faults that trigger it, and the checks that detect it.
type injectedBug struct {
	name  string
	flaw  flaw
	found []string // the failure must contain one of these strings
	trial trial
	first uint64 // the first seed; 0 means 1
}

var maxInjectedBugs = flag.Int(
	"injected.bugs", 0, "limit TestInjectedBugsAreDetected to the first n bugs; 0 runs all",
)

// injectedBugSeeds is the number of seeds within which a bug must be detected. The rarest bug
// appears in one seed out of ten.
const injectedBugSeeds = 150

// every returns a schedule that repeats steps in each period. Step times are relative to the
// period.
func every(period time.Duration, steps ...faults.Step) func(*rand.Rand) faults.Schedule {
	return func(*rand.Rand) faults.Schedule {
		s := faults.Schedule{Length: 4 * period}
		for at := time.Second; at < s.Length-period/2; at += period {
			for _, step := range steps {
				step.At += at
				s.Steps = append(s.Steps, step)
			}
		}
		return s
	}
}

func step(at, last time.Duration, f faults.Fault) faults.Step {
	return faults.Step{At: at, For: last, Fault: f}
}

// resets returns steps that reset the leader's connections n times on a slow network.
func resets(n int) []faults.Step {
	steps := []faults.Step{step(0, 2500*ms, faults.Delay{Low: ms, High: 20 * ms})}
	for i := range n {
		steps = append(
			steps, step(time.Duration(100+i*110)*ms, 0, faults.Reset{Who: faults.Leader}),
		)
	}
	return steps
}

// fastPace is a high request rate that does not depend on the faults.
var fastPace = pace{60 * ms, 60 * ms}

// injectedBugs lists the injected bugs. They run under the workload of TestFaults.
var injectedBugs = []injectedBug{
	{
		name: "stale read after deposition", flaw: flawNoRound,
		found: []string{"real-time order", "stale or lost", "linearizability", "back in time"},
		trial: trial{pace: fastPace, faults: every(8*time.Second,
			step(0, 3*time.Second, faults.DiskStall{Who: faults.Leader}),
			step(50*ms, 3*time.Second, faults.Partition{Shape: faults.Isolate}))},
	},
	{
		name: "read before the round's index is applied", flaw: flawNoWait,
		found: []string{"real-time order", "stale or lost", "back in time"},
		trial: trial{
			pace: fastPace,
			faults: every(
				6*time.Second,
				step(0, 5*time.Second, faults.DiskSlow{Who: faults.Follower, By: 150 * ms}),
			),
		},
	},
	{
		name: "acknowledged before commit", flaw: flawEarlyAck,
		found: []string{
			"real-time order", "stale or lost", "zxid reuse", "wrong stat", "linearizability",
			"session order", "out of nothing",
		},
		trial: trial{
			pace: fastPace, faults: every(5*time.Second, step(0, time.Second, faults.Kill{})),
		},
	},
	{
		name: "double grant: expiry without a quorum", flaw: flawExpireWithoutQuorum,
		found: []string{"early expiry", "mutual exclusion"}, first: 15,
		trial: trial{size: 5, pace: fastPace, faults: every(16*time.Second,
			step(
				0, 15*time.Second,
				faults.Partition{Shape: faults.Deaf, Who: faults.Follower, Link: true},
			),
			step(7*time.Second, time.Second, faults.Kill{Who: faults.Leader}),
			step(9*time.Second, time.Second, faults.Kill{Who: faults.Leader}),
			step(11*time.Second, time.Second, faults.Kill{Who: faults.Leader}),
			step(13*time.Second, time.Second, faults.Kill{Who: faults.Leader}))},
	},
	{
		name: "early expiry at an election", flaw: flawLeaderOnlyHeartbeats,
		found: []string{"early expiry", "mutual exclusion"},
		trial: trial{
			pace:   fastPace,
			faults: every(9*time.Second, step(0, time.Second, faults.Kill{Who: faults.Leader})),
		},
	},
	{
		name: "sessions timed by the wall clock", flaw: flawWallClock,
		found: []string{"early expiry", "mutual exclusion"},
		trial: trial{
			pace: fastPace,
			faults: every(
				9*time.Second,
				step(0, time.Second, faults.ClockJump{Who: faults.Leader, By: time.Minute}),
			),
		},
	},
	{
		name: "sessions never expire", flaw: flawNeverExpire, found: []string{"late expiry"},
		trial: trial{
			pace: fastPace, faults: every(5*time.Second, step(0, time.Second, faults.Kill{})),
		},
	},
	{
		name: "a read overtakes its session's write", flaw: flawOvertake,
		found: []string{"overtaken write"},
		trial: trial{
			pace: fastPace,
			faults: every(
				5*time.Second, step(0, 4*time.Second, faults.Delay{Low: 5 * ms, High: 40 * ms}),
			),
		},
	},
	{
		name: "a session's txns out of order", flaw: flawReorder, found: []string{"session order"},
		trial: trial{
			pace: fastPace, faults: every(5*time.Second, step(0, time.Second, faults.Kill{})),
		},
	},
	{
		name: "a lost end of the log is accepted", flaw: flawShortLog,
		found: []string{
			"stale or lost", "real-time order", "zxid reuse", "the trees of", "linearizability",
			"lost or repeated write", "applied twice", "wrong stat", "out of nothing",
		},
		trial: trial{
			pace: fastPace,
			faults: every(
				6*time.Second, step(0, time.Second, faults.Kill{All: true, Tail: simdisk.TailLost}),
			),
		},
	},
	{
		name: "unsynced log tail counts as durable", flaw: flawTrustTail,
		found: []string{
			"does not start", "stale or lost", "real-time order", "zxid reuse", "the trees of",
			"linearizability", "lost or repeated write", "applied twice", "wrong stat",
			"out of nothing",
		},
		trial: trial{pace: fastPace, faults: every(6*time.Second,
			step(0, 300*ms, faults.DiskSlow{Who: "m1", By: 50 * ms}),
			step(0, 300*ms, faults.DiskSlow{Who: "m2", By: 50 * ms}),
			step(200*ms, 500*ms, faults.Kill{All: true}),
			step(2*time.Second, 500*ms, faults.Kill{All: true, Tail: simdisk.TailLost}))},
	},
	{
		name: "a damaged snapshot is sent", flaw: flawSendCorruptSnapshot,
		found: []string{"does not start", "does not serve"},
		trial: trial{pace: fastPace, tune: snapshotOften, faults: every(12*time.Second,
			step(0, 4*time.Second, faults.Partition{Shape: faults.Isolate, Who: "m2"}),
			step(3900*ms, 6*time.Second, faults.DiskSpoil{Who: faults.Leader}),
			step(4000*ms, 6*time.Second, faults.DiskSpoil{Who: faults.Leader}),
			step(4600*ms, 200*ms, faults.Kill{Who: "m2"}))},
	},
	{
		name: "a damaged entry is sent", flaw: flawSendCorruptEntry,
		found: []string{"does not start", "does not serve"},
		trial: trial{pace: fastPace, faults: every(12*time.Second,
			step(0, 4*time.Second, faults.Partition{Shape: faults.Isolate, Who: "m2"}),
			step(3900*ms, 5*time.Second, faults.DiskSpoil{
				Who: faults.Leader, Part: simdisk.AnEntry, Bits: 40,
			}))},
	},
	{
		name: "term and vote forgotten", flaw: flawForgetVote,
		found: []string{
			"stale or lost", "real-time order", "zxid reuse", "the trees of",
			"the members did not converge", "linearizability", "lost or repeated write", "applied twice",
			"out of nothing",
		},
		trial: trial{pace: fastPace, faults: every(4*time.Second,
			step(0, 3*time.Second, faults.Partition{Shape: faults.Isolate}),
			step(300*ms, 500*ms, faults.Kill{Who: faults.Follower}),
			step(time.Second, 200*ms, faults.Kill{All: true}))},
	},
	{
		name: "double grant: renewal by previous voters", flaw: flawOldVoters,
		found: []string{"early expiry", "mutual exclusion"},
		trial: trial{pace: pace{150 * ms, 2 * time.Second}, faults: every(12*time.Second,
			step(0, 5*time.Second, faults.Demote{Who: "m2"}),
			step(0, 5*time.Second, faults.Demote{Who: "m3"}),
			step(5500*ms, 5*time.Second, faults.Kill{Who: faults.Leader}))},
	},
	{
		// This bug leads to two leaders, so any check may fail.
		name: "unstored membership change takes effect", flaw: flawUnwritten,
		found: []string{
			"has no vote", "does not serve", "early expiry", "mutual exclusion", "stale or lost",
			"real-time order", "zxid reuse", "the trees of", "the members did not converge",
			"linearizability",
			"lost or repeated write", "applied twice", "wrong stat", "out of nothing",
			"session order", "back in time", "token", "late expiry", "lost watch", "late watch",
			"overtaken write"},
		trial: trial{
			pace: fastPace,
			faults: every(
				12*time.Second, step(0, 3*time.Second, faults.DiskStall{Who: faults.Leader}),
				step(0, 300*ms, faults.Demote{Who: faults.Follower}),
			),
		},
	},
	{
		name: "a batch sent again is applied again", flaw: flawRepeat,
		found: []string{"lost or repeated write", "applied twice", "out of nothing"},
		trial: trial{
			clients: 12, pace: pace{20 * ms, 20 * ms}, tune: slowTimers,
			faults: every(3*time.Second, resets(20)...),
		},
	},
	{
		name: "a gap is accepted", flaw: flawGap,
		found: []string{
			"stale or lost", "real-time order", "session order", "lost or repeated write",
			"zxid reuse", "token reuse", "linearizability", "wrong stat", "overtaken write",
			"out of nothing",
		},
		trial: trial{
			clients: 12, pace: pace{20 * ms, 20 * ms}, tune: slowTimers,
			faults: every(3*time.Second, resets(20)...),
		},
	},
	{
		name: "ephemerals outlive their session", flaw: flawOrphan,
		found: []string{"late expiry", "does not serve"},
		trial: trial{
			pace: fastPace,
			faults: every(
				12*time.Second,
				step(
					0, 10*time.Second,
					faults.Partition{Shape: faults.Isolate, Who: faults.Follower},
				),
			),
		},
	},
	{
		name: "zxids begin again after a restore", flaw: flawForgetZxid,
		found: []string{
			"the members did not converge", "zxid reuse", "real-time order", "the trees of", "token",
		},
		trial: trial{
			pace:   pace{20 * ms, 20 * ms},
			faults: every(8*time.Second, step(6*time.Second, time.Second, faults.Kill{All: true})),
		},
	},
	{
		name: "former versions are lost by a restart", flaw: flawForgetPast,
		found: []string{"the trees of", "lost version"},
		trial: trial{
			pace: fastPace, tune: snapshotOften, prepare: keepVersions,
			faults: every(5*time.Second, step(2*time.Second, time.Second, faults.Kill{Who: "m1"})),
		},
	},
	{
		name: "lost watch: changes that came by a snapshot", flaw: flawRestoreEvent,
		found: []string{"lost watch", "late watch"},
		trial: trial{
			clients: 8, pace: fastPace, tune: snapshotOften,
			faults: every(
				7*time.Second,
				step(
					0, 4*time.Second, faults.Partition{Shape: faults.Isolate, Who: faults.Follower},
				),
			),
		},
	},
	{
		name: "lost watch: the end of a session", flaw: flawSessionEvent,
		found: []string{"lost watch", "late watch"},
		trial: trial{
			pace: fastPace,
			faults: every(
				12*time.Second,
				step(
					0, 10*time.Second,
					faults.Partition{Shape: faults.Isolate, Who: faults.Follower},
				),
			),
		},
	},
	{
		name: "a snapshot mixed with later changes", flaw: flawLeakySnapshot,
		found: []string{"the trees of", "the members did not converge", "lost or repeated write"},
		trial: trial{pace: pace{20 * ms, 20 * ms}, bulk: 64, faults: every(16*time.Second,
			step(0, 12*time.Second, faults.DiskSlow{Who: "m1", By: 40 * ms}),
			step(13*time.Second, time.Second, faults.Kill{Who: "m1"}))},
	},
}

// TestInjectedBugsAreDetected checks that the fault suite detects each injected bug with one of the
// expected checks, and that every seed that fails with the bug passes without it.
//
// A seed does not fix the goroutine schedule, so a bug can cause another failure first: a member
// whose committed entries were overwritten may refuse to restart before any client sees the loss.
// The search then continues with the next seed.
func TestInjectedBugsAreDetected(t *testing.T) {
	longtest.Require(t)
	bugs := injectedBugs
	if *maxInjectedBugs > 0 {
		bugs = bugs[:min(*maxInjectedBugs, len(bugs))]
	}
	for _, p := range bugs {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			first := max(p.first, 1)
			for seed := first; seed < first+injectedBugSeeds; seed++ {
				failure := p.run(t, seed, p.flaw)
				if failure == "" {
					continue
				}
				t.Logf("seed %d: %.200s", seed, firstLine(failure))
				if clean := p.run(t, seed, flawNone); clean != "" {
					t.Fatalf("seed %d also fails without the bug: %s", seed, clean)
				}
				found := p.found
				if slices.Contains(found, "the trees of") { // the members may detect that themselves
					found = slices.Concat(found, []string{"is quarantined", "invariant was violated"})
				}
				for _, name := range found {
					if strings.Contains(failure, name) {
						return
					}
				}
			}
			t.Errorf("none of the checks %q detected the bug in %d seeds", p.found, injectedBugSeeds)
		})
	}
}

func firstLine(s string) string {
	first, _, _ := strings.Cut(s, "\n")
	return first
}

// run runs one seed with flaw f and returns the failure, or "" if all checks pass.
func (p *injectedBug) run(t *testing.T, seed uint64, f flaw) string {
	x := p.trial
	x.seed, x.size, x.rounds = seed, max(x.size, 3), 1
	tune := x.tune
	x.tune = func(c *Config) {
		if tune != nil {
			tune(c)
		}
		f.inject(c)
	}
	if f == flawShortLog {
		x.prepare = func(c *faultCluster) {
			for _, m := range c.members {
				m.disk.Set(simdisk.Faults{Lies: 300 * ms})
			}
		}
	}
	if f == flawTrustTail {
		x.prepare = func(c *faultCluster) {
			for _, m := range c.members {
				m.disk.Trust()
			}
		}
	}
	o := x.run(t)
	if o.err() == nil {
		return ""
	}
	return fmt.Sprintf("%v\n%v", o.err(), o.report)
}

// A leader that does not verify its snapshots sends a corrupt one. The follower keeps its own
// snapshot and can restart.
func TestInjectedBugsCorruptSnapshotIsRejectedByFollower(t *testing.T) {
	longtest.Require(t)
	var faulty string
	runWithSimDisks(t, 3, func(c *Config) {
		onlySnapshots(c)
		if c.Name == faulty || faulty == "" {
			flawSendCorruptSnapshot.inject(c)
		}
	}, func(t *testing.T, c *faultCluster) {
		leader, late := c.leaderAndFollower()
		faulty = leader.name
		restartBehindCorruptSnapshot(t, c, late, leader)
		<-time.After(10 * time.Second)
		if good, all := late.validSnapshots(t); good != all || good == 0 {
			t.Errorf("the follower has %d snapshots and %d are valid, want at least one and all valid",
				all, good)
		}
		if n := late.currentTier().tree.Stats().Znodes; n >= 64 {
			t.Errorf("the follower has %d znodes, want fewer than the 64 of the corrupt snapshot",
				n)
		}
		c.Kill(late.name, simdisk.TailKept)
		if err := c.Start(late.name); err != nil {
			t.Fatal(err)
		}
		c.starts.Wait()
		if late.currentTier() == nil {
			t.Error("the follower failed to restart")
		}
	})
}
