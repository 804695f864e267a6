package outlier_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// medianScore returns the medians of three simulations of the product's rule.
func medianScore(s scenario, callers int) score {
	var failed, peak []float64
	for range 3 {
		result := simulate(s, callers, newTrackingCaller)
		failed, peak = append(failed, result.failed), append(peak, result.peak)
	}
	slices.Sort(failed)
	slices.Sort(peak)
	return score{failed[1], peak[1]}
}

// TestSimulatedCases checks the failed calls and the busiest instance's load in each case. With -v,
// it prints them beside those of the rejected rules. The limits leave a margin, because load
// balancing starts at a random instance.
func TestSimulatedCases(t *testing.T) {
	const poll, slow = 30 * time.Second, 100 * time.Millisecond
	table := fmt.Sprintf("%-40s %7s %12s", "case", "callers", "this rule")
	for _, a := range alternatives {
		table += fmt.Sprintf(" %12s", a.name)
	}
	for _, tc := range []struct {
		name string
		scenario
		limit score
	}{
		{"shared stall", scenario{instances: 10, stalled: 10, rate: 150}, score{1, 2}},
		{"shared stall, two instances", scenario{instances: 2, stalled: 2, rate: 60}, score{2, 1.4}},
		{"shared stall, 100 instances", scenario{instances: 100, stalled: 100, rate: 1000},
			score{1, 3}},
		{"shared stall, fast calls",
			scenario{instances: 10, stalled: 10, rate: 150, latency: time.Millisecond}, score{1, 2}},
		{"shared stall, four workers",
			scenario{instances: 10, stalled: 10, loops: 4, deadline: time.Second}, score{1, 3.5}},
		{"shared stall, weights", scenario{instances: 10, heavy: 2, stalled: 10, rate: 300},
			score{1, 2}},
		{"shared stall, round robin",
			scenario{instances: 10, stalled: 10, rate: 150, balance: discovery.RoundRobin}, score{1, 2}},
		{"shared stall, least loaded",
			scenario{instances: 10, stalled: 10, rate: 150, balance: discovery.LeastLoaded},
			score{1, 2.5}},
		{"shared stall, zones", scenario{instances: 30, local: 10, stalled: 30, rate: 150},
			score{1, 2.5}},
		{"shared stall, three of ten dead", scenario{instances: 10, stalled: 10, dead: 3, rate: 150},
			score{1, 2.5}},
		{"shared partition", scenario{instances: 10, stalled: 10, partitioned: true, rate: 150},
			score{1, 2}},
		{"nine of ten stall", scenario{instances: 10, stalled: 9, rate: 150}, score{3, 3.5}},
		{"the heavy instances stall", scenario{instances: 6, heavy: 2, stalled: 2, rate: 300},
			score{3, 2}},
		{"long polls", scenario{instances: 10, loops: 200, lost: 1, deadline: poll}, score{100, 2.5}},
		{"long polls, 17 instances", scenario{instances: 17, loops: 340, lost: 1, deadline: poll},
			score{100, 2.5}},
		{"long polls, some answered",
			scenario{instances: 10, loops: 200, lost: 0.95, deadline: poll}, score{100, 2.5}},
		{"long polls, a new instance",
			scenario{instances: 10, late: 1, loops: 200, lost: 1, deadline: poll}, score{100, 3}},
		{"one of two silent", scenario{instances: 2, silent: 1, rate: 100, latency: slow},
			score{1, 2}},
		{"one of two silent, 1% lost",
			scenario{instances: 2, silent: 1, rate: 100, latency: slow, lost: 0.01}, score{4, 2}},
		{"three of five silent", scenario{instances: 5, silent: 3, rate: 100, latency: slow},
			score{3, 2.6}},
		{"three of five silent, one worker", scenario{instances: 5, silent: 3, loops: 1},
			score{1, 2.6}},
		{"three of five dead", scenario{instances: 5, dead: 3, rate: 100, latency: slow},
			score{3, 2.6}},
		{"local zone silent", scenario{instances: 9, local: 3, silent: 3, rate: 100, latency: slow},
			score{3, 1}},
		{"local zone silent, 1% lost",
			scenario{instances: 30, local: 10, silent: 10, rate: 300, latency: slow, lost: 0.01},
			score{7, 2}},
		{"one zone, three of five dead", scenario{instances: 5, local: 5, dead: 3, rate: 80},
			score{5, 2.8}},
		{"local zone silent but one", scenario{instances: 18, local: 6, silent: 5, rate: 150},
			score{3, 2}},
	} {
		for _, callers := range []int{1, 10} {
			faketime.Test(t, func(*testing.T) { // a failure in the bubble would end the table
				got := medianScore(tc.scenario, callers)
				if got.failed > tc.limit.failed || got.peak > tc.limit.peak {
					t.Errorf("%s, %d callers: failures and peak load = %v, want at most %v", tc.name,
						callers, got, tc.limit)
				}
				table += fmt.Sprintf("\n%-40s %7d %12v", tc.name, callers, got)
				if testing.Verbose() {
					for _, a := range alternatives {
						table += fmt.Sprintf(" %12v", simulate(tc.scenario, callers, a.keeps.newCaller))
					}
				}
			})
		}
	}
	t.Log("\n" + table)
}
