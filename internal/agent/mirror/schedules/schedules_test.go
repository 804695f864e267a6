package schedules

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

var (
	seeds = flag.Uint64("schedules.seeds", 40,
		"how many seeds TestMirrorStaysConsistentUnderFaults runs")
	firstSeed = flag.Uint64(
		"schedules.seed", 1,
		"the first seed of TestMirrorStaysConsistentUnderFaults, or 0 to derive one from the clock",
	)
)

// runSchedule runs the schedule for seed with an optional injected bug, keeping files in dir. It
// uses one processor so that simultaneous events run in a reproducible order.
func runSchedule(t *testing.T, seed uint64, f injectedBug, dir string, verbose bool) *simulation {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	dir = filepath.Join(dir, fmt.Sprint(seed))
	defer os.RemoveAll(dir)
	var w *simulation
	faketime.Test(t, func(*testing.T) {
		w = newSimulation(seed, f, dir, verbose)
		w.run()
	})
	return w
}

// TestMirrorStaysConsistentUnderFaults verifies that, under random faults, a mirror exposes only
// committed states in order, never understates its staleness, notifies watchers once per change,
// and converges.
func TestMirrorStaysConsistentUnderFaults(t *testing.T) {
	longtest.Search(t)
	first, dir := *firstSeed, t.TempDir()
	if first == 0 {
		first = uint64(time.Now().UnixNano()) >> 20
		t.Logf("-schedules.seed %d", first)
	}
	for seed := first; seed < first+*seeds; seed++ {
		w := runSchedule(t, seed, 0, dir, false)
		if len(w.violations) == 0 {
			continue
		}
		t.Errorf("-schedules.seed %d -schedules.seeds 1: %s", seed, w.violations[0])
		if again := runSchedule(t, seed, 0, dir, true); len(again.violations) > 0 {
			t.Logf("event log:\n%s", strings.Join(again.eventLog, "\n"))
		}
	}
}
