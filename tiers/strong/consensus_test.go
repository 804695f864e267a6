package strong

import (
	"context"
	"flag"
	"fmt"
	"maps"
	legacyrand "math/rand"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/faults/savedreads"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

var (
	consensusSeed = flag.Uint64(
		"consensus.seed", 1, "the first seed of TestConsensus; 0 derives it from the clock",
	)
	consensusSeeds = flag.Int("consensus.seeds", 8, "the number of seeds that TestConsensus runs")
	consensusTime  = flag.Duration(
		"consensus.time", 0, "run TestConsensus for this long instead of a number of seeds",
	)
	consensusTrace = flag.Int(
		"consensus.trace", 150, "the number of steps that TestConsensus prints for a failed seed",
	)
)

// TestConsensus delays and interrupts individual storage calls and messages at random, and checks
// Raft's safety properties after every step. See docs/internals/fault-testing.md.
func TestConsensus(t *testing.T) {
	checked := longtest.SafetySearch(t, "elections", "committed entries", "acknowledged writes",
		wiretap.DirectRounds, wiretap.PipelinedAppends, wiretap.SnapshotInstalls, wiretap.Resends,
		savedreads.Reads, savedreads.Batches, savedreads.Refusals)
	first := *consensusSeed
	if first == 0 {
		first = uint64(time.Now().Unix()) * 1000
	}
	start, seeds, steps := time.Now(), 0, 0
	var simulated time.Duration
	failures := make(map[property]int)
	more := func() bool {
		return time.Since(start) < *consensusTime || *consensusTime == 0 && seeds < *consensusSeeds
	}
	for ; more(); seeds++ {
		seed := first + uint64(seeds)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			result := runConsensusSeed(t, seed, consensusTiming(seed), nil)
			steps, simulated = steps+result.steps, simulated+result.simulated
			checked.Add("elections", result.elections)
			checked.Add("committed entries", result.committed)
			checked.Add("acknowledged writes", result.verifiedWrites)
			for subject, n := range result.mechanisms {
				checked.Add(subject, n)
			}
			for _, v := range result.violations {
				failures[v.property]++
				message := fmt.Sprintf("seed %d, %v into the search, violates %v",
					seed, time.Since(start).Round(ms), v)
				if v.property == convergence {
					longtest.Livenessf(t, "%s", message)
				} else {
					t.Error(message)
				}
			}
			if t.Failed() {
				t.Log(result.report)
			}
		})
	}
	t.Logf("ran %d seeds from %d in %v: %d steps, %v of fake time",
		seeds, first, time.Since(start).Round(ms), steps, simulated.Round(time.Second))
	for _, p := range slices.Sorted(maps.Keys(failures)) {
		t.Logf("%d seeds violate %s", failures[p], p)
	}
}

// consensusTiming returns the Timing of a seed if that spans regions. The search's own latencies
// cover the other deployments.
func consensusTiming(seed uint64) faults.Timing {
	if timing := faults.NewTiming(seed); timing.Distant() {
		return timing
	}
	return faults.Timing{}
}

// consensusResult is the result of one seed.
type consensusResult struct {
	violations []violation // in order of occurrence
	report     string      // the schedule and the logs before the first violation
	steps      int
	simulated  time.Duration

	elections, committed int // the leaders and log entries that the checker has seen
	verifiedWrites       int // the acknowledged writes that were compared with the final trees

	mechanisms map[string]int // by subject of the packages wiretap and savedreads
}

// runConsensusSeed simulates one seed. It seeds global random sources, so t must not be parallel.
// If prepare is not nil, it is called before the first member starts.
func runConsensusSeed(
	t *testing.T, seed uint64, timing faults.Timing, prepare func(*faultCluster),
) (result consensusResult) {
	// randseednop enables rand.Seed, and tracebacklabels adds the seed to the trace of a panic.
	t.Setenv("GODEBUG", os.Getenv("GODEBUG")+",randseednop=0,tracebacklabels=1")
	legacyrand.Seed(int64(seed)) //nolint:staticcheck // Raft's timers use the global source.
	cryptotest.SetGlobalRandom(t, seed)
	// Each Raft connection allocates 512 KiB, so the default setting would collect very often.
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	watchdog := time.AfterFunc(2*time.Minute, func() {
		pprof.Lookup("goroutine").WriteTo(os.Stderr, 2)
		panic(fmt.Sprintf("seed %d is stuck: a busy loop or a mutex has stopped fake time", seed))
	})
	defer watchdog.Stop()
	defer func() {
		// synctest panics if goroutines remain blocked, which must not end a long search.
		p := recover()
		if p == nil {
			return
		}
		if !strings.HasPrefix(fmt.Sprint(p), "deadlock:") {
			panic(p)
		}
		stacks := make([]byte, 1<<20)
		result.violations = append(result.violations, violation{noLeak, fmt.Sprint(p)})
		result.report += "Goroutines:\n" + string(stacks[:runtime.Stack(stacks, true)])
	}()
	pprof.Do(t.Context(), pprof.Labels("seed", fmt.Sprint(seed)), func(context.Context) {
		faketime.Test(t, func(t *testing.T) {
			x := newConsensusRun(t, seed, timing)
			if prepare != nil {
				prepare(x.cluster)
			}
			o := x.monitor
			x.run()
			x.cluster.stop()
			result.steps, result.simulated = o.steps, time.Since(o.start)
			result.elections, result.committed = len(o.checker.leaders), len(o.checker.committed)-1
			result.verifiedWrites, result.mechanisms = x.verifiedWrites, o.mechanisms
			maps.Copy(result.mechanisms, x.savedReads)
			for _, m := range x.cluster.members {
				m.disk.Crash(simdisk.TailKept) // cancels the delays of abandoned calls
			}
			if result.violations = o.checker.violations; o.failed {
				result.report = fmt.Sprintf(
					"Schedule (entries are index@term):\n%sLogs:\n%s",
					o.formatTrace(*consensusTrace), x.logs,
				)
			}
		})
	})
	return result
}
